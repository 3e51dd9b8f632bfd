#include "clusterd/ctl/vm/new_disks.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <map>
#include <sstream>

#include "clusterd/base/text.h"
#include "clusterd/ctl/core/new_file.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/temporary_directory.h"
#include "clusterd/notices/vm_create.h"
#include "clusterd/os/file.h"
#include "clusterd/os/helper/sandbox.h"
#include "clusterd/os/helper/supervise.h"
#include "clusterd/os/memory_file.h"
#include "clusterd/os/tool.h"

namespace clusterd::ctl {
namespace {

constexpr Duration kImageToolTimeout = std::chrono::minutes(5);
constexpr std::size_t kMaxImageToolOutput = 1U << 20;
constexpr off_t kQemuWriteLockByte = 101;  // RAW_LOCK_PERM_BASE + 1 in block/file-posix.c

// Cloud images have no guest agent. The user's data takes precedence over this.
constexpr const char* kAgentVendorData = R"(#cloud-config
packages: [qemu-guest-agent]
runcmd:
  - [systemctl, start, --no-block, qemu-guest-agent]
)";

volatile std::sig_atomic_t disk_creation_interrupted = 0;

// Runs qemu-img with access to the two paths, each of which may be empty.
Status run_confined_qemu_img(std::vector<std::string> arguments, const std::string& readable,
                             const std::string& writable,
                             const ChildProcess::OutputHandler& on_output) {
  helper::Sandbox sandbox{.calls = helper::SystemCalls::ordinary,
                          .capabilities = {CAP_DAC_OVERRIDE},
                          .readable = helper::system_paths({"/dev/null", "/dev/urandom"})};
  if (!readable.empty()) sandbox.readable.push_back(readable);
  if (!writable.empty()) sandbox.writable.push_back(writable);
  arguments.insert(arguments.begin(), "/usr/bin/qemu-img");
  const Descriptor errors = file_in_memory("");
  auto launched = helper::launch(sandbox, {.command = arguments, .error_fd = errors.get()});
  if (!launched) return launched.error();
  ChildProcess process = std::move(launched).value();
  helper::StallDetector detector(process.pid(), kImageToolTimeout);
  const auto succeeded = helper::supervise(process, on_output, [&]() -> Status {
    if (disk_creation_interrupted != 0) return Error{"the command was interrupted"};
    return detector.has_stalled() ? Error{"qemu-img makes no progress"} : ok_status();
  });
  if (!succeeded) return succeeded.error();
  if (succeeded.value()) return ok_status();
  return Error{"qemu-img failed: " + last_lines(end_of_file(errors, 4096), 500)};
}

// `qemu-img info` ignores the locks of a raw image. On a shared file system, this also finds those
// of other hosts.
std::optional<Notice> check_image_idle(const ImageFile& image, ImageAccess access) {
  const int exclusive = image.block_device ? O_EXCL : 0;
  const Descriptor file(::open(image.path.c_str(), O_RDONLY | O_CLOEXEC | exclusive));
  if (!file && errno == EBUSY) return notice::create_disk_busy(image.path);
  struct flock lock {};
  lock.l_type = F_WRLCK;
  if (access == ImageAccess::read) {
    lock.l_start = kQemuWriteLockByte;
    lock.l_len = 1;
  }
  if (!file || ::fcntl(file.get(), F_OFD_GETLK, &lock) != 0) {
    return notice::create_file_unusable(image.path, std::string(std::strerror(errno)));
  }
  if (lock.l_type != F_UNLCK) return notice::create_disk_busy(image.path);
  return std::nullopt;
}

Status fill_new_disk(const Options& options, const ImageFile& disk,
                     const std::optional<ImageFile>& source) {
  ProgressBar bar(options);
  const auto run = [&](const std::vector<std::string>& arguments) {
    const auto show = [&](std::string_view output) {
      unsigned percent = 0;
      if (std::sscanf(std::string(output).c_str(), " (%3u", &percent) != 1) return;
      bar.show("Copying to " + disk.path, percent, 100);
    };
    return run_confined_qemu_img(arguments, source ? source->path : "", disk.path, show);
  };
  if (disk.block_device) {
    if (!source) return ok_status();
    return run({"convert", "-p", "-n", "--target-is-zero", "-t", "none", "-f", source->format, "-O",
                "raw", source->path, disk.path});
  }
  const std::string size = std::to_string(disk.size);
  if (!source) return run({"create", "-q", "-f", "qcow2", disk.path, size});
  Status copied =
      run({"convert", "-p", "-f", source->format, "-O", "qcow2", source->path, disk.path});
  if (!copied || disk.size == source->size) return copied;
  return run({"resize", "-q", "-f", "qcow2", disk.path, size});
}

Status sync_new_file(const std::string& path) {
  const auto file = File::open(path, O_RDONLY);
  const Status synced = file ? file.value().sync(::fdatasync) : file.error();
  return synced ? sync_directory_of(path) : synced;
}

Result<std::string> pack_cloud_init_seed(const std::map<std::string, std::string>& files) {
  TemporaryDirectory directory;
  for (const auto& [name, content] : files) {
    if (const Status added = directory.add("seed/" + name, content); !added) return added.error();
  }
  const std::string image = directory.path() + "/seed.iso";
  const auto packed = run_tool({"xorriso", "-no_rc", "-as", "mkisofs", "-quiet", "-volid", "cidata",
                                "-joliet", "-rock", "-output", image, directory.path() + "/seed"},
                               kImageToolTimeout, ToolStderr::captured);
  if (!packed) return packed.error();
  if (!packed.value().succeeded) return Error{last_lines(packed.value().output, 500)};
  const auto file = File::open(image, O_RDONLY);
  return file ? file.value().read_all() : file.error();
}

// Returns the keys in a file such as authorized_keys, or none if it has a private key.
std::vector<std::string> public_ssh_keys(const std::string& text) {
  std::vector<std::string> keys;
  if (text.find("PRIVATE KEY") != text.npos || !is_utf8(text)) return keys;
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) {
    line = trimmed(line);
    if (!line.starts_with('#') && line.find(" AAAA") != line.npos) keys.push_back(line);
  }
  return keys;
}

}  // namespace

std::variant<ImageFile, Notice> examine_image(const std::string& argument, ImageAccess access) {
  std::vector<std::string> command{"info", "--output=json"};
  std::filesystem::path path = argument;
  if (argument.starts_with("raw:") || argument.starts_with("qcow2:")) {
    command.insert(command.end(), {"-f", argument.substr(0, argument.find(':'))});
    path = argument.substr(argument.find(':') + 1);
  }
  // QEMU would take these for raw disks.
  for (const char* suffix : {".bz2", ".gz", ".ova", ".tar", ".vma", ".xz", ".zip", ".zst"}) {
    if (path.extension() == suffix) return notice::create_image_packed(path.string());
  }
  std::error_code error;
  path = std::filesystem::absolute(path, error).lexically_normal();
  const auto status = std::filesystem::status(path, error);
  ImageFile image{.path = path, .block_device = std::filesystem::is_block_file(status)};
  if (!image.block_device && !std::filesystem::is_regular_file(status)) {
    return notice::create_file_unusable(
        image.path, error ? error.message() : "it is neither a file nor a block device");
  }
  if (const auto busy = check_image_idle(image, access)) return *busy;
  command.push_back(image.path);
  std::string output;
  const Status ran =
      run_confined_qemu_img(command, image.path, "", append_to(output, kMaxImageToolOutput));
  if (!ran) return notice::create_file_unusable(image.path, ran.error().message);
  try {
    const Json info = Json::parse(output);
    image.format = info.at("format").get<std::string>();
    image.size = info.at("virtual-size").get<std::uint64_t>();
    if (image.format != "raw" && image.format != "qcow2") {
      return notice::create_image_format(image.path, image.format);
    }
    for (const char* key : {"/backing-filename", "/format-specific/data/data-file"}) {
      const std::string other = info.value(Json::json_pointer(key), "");
      if (other.empty()) continue;
      return notice::create_image_not_standalone(image.path, sanitize_line(other, 200));
    }
  } catch (const Json::exception& invalid) {
    return notice::create_file_unusable(image.path, sanitize_line(invalid.what(), 200));
  }
  return image;
}

bool is_same_image(const std::string& first, const std::string& second) {
  struct stat a {};
  struct stat b {};
  if (::stat(first.c_str(), &a) != 0 || ::stat(second.c_str(), &b) != 0) return false;
  if (S_ISBLK(a.st_mode) && S_ISBLK(b.st_mode)) return a.st_rdev == b.st_rdev;
  return a.st_dev == b.st_dev && a.st_ino == b.st_ino;
}

std::variant<std::string, Notice> make_cloud_init_seed(const CloudInitFiles& files,
                                                       const std::string& host_name,
                                                       const std::string& instance) {
  std::map<std::string, std::string> seed{{"user-data", "#cloud-config\n{}\n"},
                                          {"vendor-data", kAgentVendorData}};
  for (const auto& [name, path] :
       {std::pair("user-data", files.user_data), std::pair("network-config", files.network_config),
        std::pair("keys", files.ssh_keys)}) {
    if (path.empty()) continue;
    const auto file = File::open(path, O_RDONLY);
    const auto text = file ? file.value().read_all() : file.error();
    if (!text) return notice::create_file_unusable(path, text.error().message);
    seed[name] = text.value();
  }
  Json meta{{"instance-id", instance}, {"local-hostname", host_name}};
  if (const auto keys = seed.extract("keys")) {
    meta["public-keys"] = public_ssh_keys(keys.mapped());
    if (meta["public-keys"].empty()) return notice::create_not_public_key(files.ssh_keys);
  }
  seed["meta-data"] = meta.dump(2) + "\n";
  const auto packed = pack_cloud_init_seed(seed);
  if (!packed) return notice::create_step_failed(packed.error().message);
  return packed.value();
}

Status CreatedFiles::write(const std::string& path, std::string_view content) {
  Status done = create_private_directory(std::filesystem::path(path).parent_path());
  if (done) done = write_new_file(path, content);
  if (!done) return done;
  paths_.push_back(path);
  return sync_new_file(path);
}

Status CreatedFiles::create_disk(const Options& options, const ImageFile& disk,
                                 const std::optional<ImageFile>& source) {
  std::map<int, void (*)(int)> handlers;
  for (const int number : {SIGINT, SIGTERM, SIGHUP}) {
    handlers[number] = std::signal(number, [](int) { disk_creation_interrupted = 1; });
    if (handlers[number] == SIG_IGN) std::signal(number, SIG_IGN);  // as under nohup
  }
  // qemu-img would overwrite an existing file, and make a new one readable by all users.
  Status done = disk.block_device ? ok_status() : write(disk.path, "");
  if (done) done = fill_new_disk(options, disk, source);
  if (done) done = sync_new_file(disk.path);
  for (const auto& [number, handler] : handlers) std::signal(number, handler);
  return disk_creation_interrupted != 0 ? Error{"the command was interrupted"} : done;
}

std::vector<Notice> CreatedFiles::remove_all() {
  std::vector<Notice> failures;
  for (const std::string& path : std::exchange(paths_, {})) {
    std::error_code error;
    std::filesystem::remove(path, error);
    if (error) failures.push_back(notice::create_cleanup_failed(path, error.message()));
  }
  return failures;
}

}  // namespace clusterd::ctl
