#include "resource-agents/block/image/destination.h"

#include <endian.h>
#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstring>
#include <filesystem>

#include "clusterd/os/file.h"
#include "clusterd/os/mounts.h"
#include "clusterd/os/trusted_path.h"

namespace clusterd::block {
namespace {

std::string rbd_escaped(const nlohmann::json& value) {
  std::string text;
  for (const char letter : value.get<std::string>()) {
    if (std::string_view(":=@/;\\").find(letter) != std::string_view::npos) text += '\\';
    text += letter;
  }
  return text;
}

// `qemu-img create` accepts no block options, only this older syntax.
std::string rbd_file_name(const nlohmann::json& rbd) {
  std::string name = "rbd:" + rbd_escaped(rbd.at("pool")) + "/";
  if (rbd.contains("namespace")) name += rbd_escaped(rbd.at("namespace")) + "/";
  name += rbd_escaped(rbd.at("image"));
  if (rbd.contains("user")) name += ":id=" + rbd_escaped(rbd.at("user"));
  if (rbd.contains("conf")) name += ":conf=" + rbd_escaped(rbd.at("conf"));
  const char* separator = ":mon_host=";
  for (const nlohmann::json& server : rbd.value("server", nlohmann::json::array())) {
    const std::string host = server.at("host");
    const std::string port = server.at("port");
    const bool is_ipv6 = host.find(':') != std::string::npos;
    name += std::exchange(separator, "\\;");
    name += rbd_escaped((is_ipv6 ? "[" + host + "]" : host) + (port == "0" ? "" : ":" + port));
  }
  return name;
}

// Returns the bytes of the disk's storage, which QEMU opens without interpreting any of them.
DiskImage storage_of(DiskImage image) {
  image.format = "raw";
  image.options = {{"driver", "raw"}, {"file", image.options.at("file")}};
  return image;
}

// Returns the bytes before the data of a LUKS device, by its own header or else by a new one.
off_t luks_header_size(const Descriptor& device) {
  constexpr off_t kCreatedByQemu = 2'068'480;
  constexpr std::string_view kMagicAndVersion("LUKS\xba\xbe\0\1", 8);
  constexpr std::size_t kPayloadOffsetField = 104;
  std::string sector(512, '\0');
  if (::pread(device.get(), sector.data(), sector.size(), 0) != std::ssize(sector) ||
      !sector.starts_with(kMagicAndVersion)) {
    return kCreatedByQemu;
  }
  std::uint32_t sectors = 0;
  std::memcpy(&sectors, &sector[kPayloadOffsetField], sizeof sectors);
  return off_t{be32toh(sectors)} * std::ssize(sector);
}

bool has_fixed_size(const DiskImage& image) {
  return image.format == "raw" &&
         (is_block_device(image) || image.options.at("file").at("driver") == "nbd");
}

// Makes the bytes from `begin` to `end` read as zeros. qcow2 only marks its clusters. `cache` is a
// cache mode of QEMU.
Status write_zeros(const JobContext& context, const DiskImage& image, std::uint64_t begin,
                   std::uint64_t end, const char* cache = "writeback") {
  if (begin >= end) return ok_status();
  const nlohmann::json zeros = {
      {"driver", "null-co"}, {"size", end - begin}, {"read-zeroes", true}};
  const nlohmann::json part = {
      {"driver", "raw"}, {"offset", begin}, {"size", end - begin}, {"file", image.options}};
  const auto written =
      run_qemu_img(context, image, "convert",
                   {"-n", "-t", cache, "-O", "raw", "json:" + zeros.dump(), "json:" + part.dump()});
  return written ? ok_status() : written.error();
}

// An unallocated cluster would show the data of a backing chain that is declared later, and the
// guest sees the whole of a larger device (V10).
Status hide_other_data(const JobContext& context, const Destination& disk, std::uint64_t size) {
  if (disk.image.format == "qcow2" && disk.hides_chain) {
    DiskImage alone = disk.image;
    alone.options["backing"] = nullptr;
    // A flush for each table would take ten times as long. The image has no data yet.
    return write_zeros(context, alone, 0, size, "unsafe");
  }
  if (!has_fixed_size(disk.image)) return ok_status();
  const auto found = inspect_image(context, disk.image);
  return found ? write_zeros(context, disk.image, size, found.value().size) : found.error();
}

// qemu-img would make a new file readable by all users, and would not refuse an existing one.
Status provide_image_file(const Destination& disk) {
  const ActingAs acting(disk.image.user);
  const std::string& path = disk.image.path;
  // Root creates no file at the end of a doubtful link. The sandbox decides about an existing one.
  const bool is_guarded = disk.overwrite && !disk.image.user && ::geteuid() == 0;
  const std::string name = is_guarded ? resolve_trusted_links(path).path : path;
  const int flags = O_WRONLY | O_CREAT | O_CLOEXEC | O_NONBLOCK | (disk.overwrite ? 0 : O_EXCL) |
                    (is_guarded ? O_NOFOLLOW : 0);
  if (!Descriptor(::open(name.c_str(), flags, 0600)) && !(is_guarded && errno == ELOOP)) {
    return system_error("cannot create " + path, errno);
  }
  return sync_directory_of(path);
}

// QEMU locks the first byte while it may write, and the second one to forbid that to others.
constexpr off_t kWriterLock = 101;
constexpr off_t kNoWriterLock = 201;

Status check_locks(const DiskImage& image, std::initializer_list<off_t> bytes) {
  const ActingAs acting(image.user);
  const std::string& path = image.path;
  const Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  if (!file) return system_error("cannot open " + path, errno);
  for (const off_t byte : bytes) {
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = byte, .l_len = 1};
    if (::fcntl(file.get(), F_OFD_GETLK, &lock) != 0) {
      return system_error("cannot query the locks of " + path, errno);
    }
    if (lock.l_type != F_UNLCK) return Error{"another program has locked " + path};
  }
  return ok_status();
}

}  // namespace

bool is_block_device(const DiskImage& image) {
  return image.options.at("file").at("driver") == "host_device";
}

Destination Destination::as_new_file(const std::string& path) const {
  Destination file = *this;
  file.overwrite = false;
  file.image.path = path;
  file.image.options["file"] = {{"driver", "file"}, {"filename", path}};
  if (file.image.options.contains("backing")) file.image.options["backing"] = nullptr;
  file.image.confinement = Confinement::writable;
  return file;
}

Destination Destination::as_overlay(const std::string& path) const {
  Destination overlay = as_new_file(path);
  nlohmann::json& options = overlay.image.options;
  overlay.hides_chain = false;
  overlay.image.confinement = Confinement::none;  // only the headers may name the disk's chain
  overlay.image.format = "qcow2";
  options = {{"driver", "qcow2"}, {"file", options.at("file")}, {"backing", image.options}};
  if (const std::string id = image.passphrase_id(); !id.empty()) {
    options["encrypt"] = {{"format", "luks"}, {"key-secret", id}};
  }
  return overlay;
}

std::uint64_t table_bytes(const Destination& disk, std::uint64_t size) {
  constexpr std::uint64_t kBytesPerTableByte = 8192;  // an entry of 8 bytes for each 64 KiB
  return disk.image.format == "qcow2" ? size / kBytesPerTableByte : 0;
}

Status create_image(const JobContext& context, const Destination& disk, std::uint64_t size) {
  const nlohmann::json& options = disk.image.options;
  const nlohmann::json& storage = options.at("file");
  std::vector<std::string> arguments = {"-q", "-f", options.at("driver")};
  const auto add_secret = [&](const char* option, const nlohmann::json& owner) {
    if (!owner.contains("key-secret")) return;
    arguments.insert(arguments.end(), {"-o", option + owner.at("key-secret").get<std::string>()});
  };
  // QEMU times the key derivation, and fails if its first round ends within one tick of the kernel.
  // That happens with the default, SHA-256, on processors that have instructions for it.
  add_secret("hash-alg=sha512,key-secret=", options);
  add_secret("encrypt.format=luks,encrypt.hash-alg=sha512,encrypt.key-secret=",
             options.value("encrypt", nlohmann::json()));
  add_secret("password-secret=", storage);
  if (disk.image.path.empty() && storage.at("driver") != "rbd") {
    return Error{"the disk " + disk.image.target + " is missing and cannot be created"};
  }
  if (Status provided = disk.is_file() ? provide_image_file(disk) : ok_status(); !provided) {
    return provided;
  }
  const Destination empty = disk.is_file() ? disk.as_new_file(disk.image.path) : disk;
  arguments.push_back(disk.image.path.empty() ? rbd_file_name(storage) : disk.image.path);
  arguments.push_back(std::to_string(size));
  const auto created = run_qemu_img(context, empty.image, "create", arguments);
  const Status hidden = created ? hide_other_data(context, empty, size) : created.error();
  return hidden ? sync_image(disk.image) : hidden;
}

Status replace_image(const JobContext& context, const Destination& disk, std::uint64_t size) {
  if (!disk.image.path.empty() || !disk.overwrite || !destination_exists(context, disk)) {
    return create_image(context, disk, size);
  }
  // `qemu-img create` cannot format an existing network disk.
  const Destination empty = disk.as_new_file(context.directory + "/empty-" + disk.image.target);
  if (Status created = create_image(context, empty, size); !created) return created;
  const auto copied = run_qemu_img(context, disk.image, "convert",
                                   {"-n", "-t", "writeback", "-f", "raw", "-O", "raw",
                                    empty.image.path, storage_of(disk.image).name()});
  return copied ? ok_status() : copied.error();
}

Result<PreparedDisk> reuse_image(const JobContext& context, const DiskImage& image,
                                 std::uint64_t size) {
  const auto found = inspect_image(context, image);
  if (!found) return found.error();
  Result<std::string> done = std::string();
  if (image.format == "qcow2") {
    done = run_qemu_img(context, image, "check", {"-q", "-r", "leaks", image.name()});
  } else if (image.is_raw_luks()) {
    if (const Status opened = check_readable(context, image); !opened) return opened.error();
  }
  if (!done) return done.error();
  const std::uint64_t before = found.value().size;
  if (before == size || has_fixed_size(image)) {
    if (const Status erased = write_zeros(context, image, size, before); !erased)
      return erased.error();
    return PreparedDisk::kept;
  }
  DiskImage top = image;
  top.options.erase("backing");  // `qemu-img bitmap` rejects the options of a backing file
  // If the disk grew back, a bitmap would show its discarded end as unchanged (D5).
  for (const DirtyBitmap& bitmap : found.value().bitmaps) {
    if (!is_own_bitmap(bitmap.name)) continue;
    done = run_qemu_img(context, image, "bitmap", {"--remove", top.name(), bitmap.name});
    if (!done) return done.error();
  }
  done = run_qemu_img(context, image, "resize",
                      {"-q", "--shrink", image.name(), std::to_string(size)});
  if (!done) return done.error();
  const Status hidden =
      image.format == "qcow2" ? write_zeros(context, image, before, size) : ok_status();
  if (!hidden) return hidden.error();
  return PreparedDisk::resized;
}

Result<bool> network_image_exists(const JobContext& context, const DiskImage& image) {
  const auto found = inspect_image(context, storage_of(image));
  if (found) return true;
  // qemu-img reports the cause only as text.
  if (found.error().message.find("No such file") != std::string::npos) return false;
  return found.error();
}

bool destination_exists(const JobContext& context, const Destination& disk) {
  struct stat status {};
  if (disk.image.path.empty()) return inspect_image(context, storage_of(disk.image)).ok();
  const ActingAs acting(disk.image.user);
  return ::lstat(disk.image.path.c_str(), &status) == 0;
}

Status provide_directory(const std::string& directory) {
  if (Status mounted = check_mounted(directory); !mounted) return mounted;
  if (::access(directory.c_str(), F_OK) == 0) return ok_status();
  const ActingAs acting(stand_in_for_root(directory));
  if (::faccessat(AT_FDCWD, directory.c_str(), F_OK, AT_EACCESS) == 0 || errno != ENOENT) {
    return ok_status();
  }
  if (leaves_shared_storage(directory)) {
    return Error{"cannot create " + directory + ": a symbolic link leads off the shared storage"};
  }
  const std::string parent = std::filesystem::path(directory).parent_path();
  if (parent.empty()) return Error{directory + " is not an absolute path"};
  if (Status provided = provide_directory(parent); !provided) return provided;
  // The restore of another VM may create it at the same time.
  if (::mkdir(directory.c_str(), 0711) == 0 ? ::chmod(directory.c_str(), 0711) != 0
                                            : errno != EEXIST) {
    return system_error("cannot create " + directory, errno);
  }
  return sync_directory_of(directory);
}

Status check_writable(const std::string& path) {
  const ActingAs acting(stand_in_for_root(path));
  if (::faccessat(AT_FDCWD, path.c_str(), W_OK, AT_EACCESS) == 0) return ok_status();
  const std::string parent = std::filesystem::path(path).parent_path();
  if (errno == ENOENT && !parent.empty()) return check_writable(parent);
  return system_error("cannot write to " + path, errno);
}

Status check_unlocked(const Destination& disk) {
  return check_locks(disk.image, {kWriterLock, kNoWriterLock});
}

Status check_not_written(const DiskImage& image) {
  return check_locks(image, {kWriterLock});
}

Result<std::uint64_t> check_destination(const Destination& disk, std::uint64_t size) {
  const std::string& path = disk.image.path;
  if (path.empty()) return size;
  const ActingAs acting(disk.image.user);
  const std::string needed =
      disk.is_file() ? std::filesystem::path(path).parent_path().string() : path;
  const Descriptor opened(::open(needed.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  if (!opened) return system_error("cannot open " + needed, errno);
  for (const std::string& written : {needed, path}) {
    if (const Status writable = check_writable(written); !writable) return writable.error();
  }
  if (disk.is_file() || disk.image.format != "raw") return size;
  const off_t header = disk.image.is_raw_luks() ? luks_header_size(opened) : 0;
  const off_t capacity = std::max<off_t>(::lseek(opened.get(), 0, SEEK_END) - header, 0);
  if (capacity >= static_cast<off_t>(size)) return static_cast<std::uint64_t>(capacity);
  return Error{
      fmt::format("{} has {} bytes, but the restore point needs {}", path, capacity, size)};
}

Result<PreparedDisk> prepare_destination(const JobContext& context, const Destination& disk,
                                         std::uint64_t size) {
  auto reused = disk.overwrite ? reuse_image(context, disk.image, size) : PreparedDisk::created;
  if (disk.overwrite && reused) return reused;
  if (context.cancelled()) return Error{"the job was cancelled"};
  const Status created = create_image(context, disk, size);
  if (created) return PreparedDisk::created;
  return reused ? created.error() : created.error().in(reused.error().message);
}

}  // namespace clusterd::block
