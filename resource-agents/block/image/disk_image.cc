#include "resource-agents/block/image/disk_image.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>

#include <algorithm>
#include <memory>
#include <pugixml.hpp>
#include <sstream>
#include <tuple>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/os/file.h"
#include "clusterd/os/helper/sandbox.h"
#include "clusterd/os/helper/supervise.h"
#include "resource-agents/block/image/overlay.h"
#include "resource-agents/libvirt/connection/pool_volumes.h"
#include "resource-agents/libvirt/connection/secrets.h"
#include "resource-agents/libvirt/files/block_options.h"

namespace clusterd::block {
namespace {

constexpr std::size_t kMaxQemuOutput = 1U << 20;
constexpr Duration kQemuToolPoll{20};

std::string xml_value(const pugi::xml_node& element, const char* attribute) {
  return element.attribute(attribute).value();
}

libvirt::DiskLookups lookups_through(libvirt::Session& session) {
  return {[&session](const std::string& uuid, libvirt::SecretUsage type, const std::string& usage) {
            const bool ceph = type == libvirt::SecretUsage::ceph;
            return libvirt::read_secret(
                session, uuid, ceph ? VIR_SECRET_USAGE_TYPE_CEPH : VIR_SECRET_USAGE_TYPE_VOLUME,
                usage);
          },
          [&session](const std::string& pool, const std::string& volume) {
            return libvirt::volume_path(session.connection(), pool, volume);
          }};
}

// An image can name its backing files and servers, and these can belong to any user.
helper::Sandbox qemu_tool_sandbox(const JobContext& context, const DiskImage& image) {
  // Root could not bind a file that only QEMU's user can reach.
  if (image.confinement != Confinement::none && (!image.user || image.user->uid == 0)) {
    const bool writes = image.confinement == Confinement::writable;
    helper::Sandbox confined{.calls = helper::SystemCalls::ordinary,
                             .capabilities = {writes ? CAP_DAC_OVERRIDE : CAP_DAC_READ_SEARCH},
                             .readable = helper::system_paths(image.inputs),
                             .writable = {context.directory}};
    confined.readable.insert(confined.readable.end(), {"/dev/null", "/dev/urandom"});
    if (!image.secrets.empty()) confined.readable.push_back("/proc/self/fd");
    (writes ? confined.writable : confined.readable).push_back(image.path);
    return confined;
  }
  helper::Sandbox sandbox{.user = image.user.value_or(Account{}),
                          .calls = helper::SystemCalls::ordinary,
                          .network = true,
                          .all_files = true};
  if (sandbox.user.uid == 0) sandbox.capabilities = {CAP_DAC_OVERRIDE, CAP_FOWNER};
  return sandbox;
}

// Returns a check that fails when the job is cancelled, or when the program has stalled.
std::function<Status()> watch_qemu_tool(const JobContext& context, const ChildProcess& process,
                                        std::string name) {
  const Duration timeout = context.options.stall_timeout;
  return [&context, timeout, name = std::move(name),
          detector = helper::StallDetector(process.pid(), timeout)]() mutable -> Status {
    if (context.cancelled()) return Error{name + " was interrupted"};
    if (!detector.has_stalled()) return ok_status();
    return Error{name + " has made no progress for " + format_duration(timeout)};
  };
}

// Starts `head`, the options for the image's secrets, and `tail`. The secrets are in memory files.
Result<ChildProcess> spawn_qemu_tool(const JobContext& context, const DiskImage& image,
                                     const std::vector<std::string>& head,
                                     const std::vector<std::string>& tail) {
  SpawnRequest request{.command = head};
  // qemu-nbd allocates a buffer for each request. By default, glibc maps new pages for each, which
  // takes nearly half of the time in which it reads or writes a whole image.
  request.environment = {"MALLOC_MMAP_THRESHOLD_=33554432", "MALLOC_TRIM_THRESHOLD_=268435456"};
  const auto files = libvirt::pass_secrets(image.secrets, request.command);
  if (!files) return files.error();
  for (const Descriptor& file : files.value()) request.pass_fds.push_back(file.get());
  if (context.lock_fd >= 0) request.pass_fds.push_back(context.lock_fd);
  request.command.insert(request.command.end(), tail.begin(), tail.end());
  return helper::launch(qemu_tool_sandbox(context, image), std::move(request));
}

// Warnings, such as those of Ceph, may precede the JSON.
Result<nlohmann::json> parse_qemu_img_output(const std::string& command,
                                             const std::string& output) {
  const std::string text = "\n" + output;
  const std::size_t start =
      std::min({text.find("\n{\n"), text.find("\n[\n"), text.find("\n[{"), text.size()});
  nlohmann::json parsed = nlohmann::json::parse(text.substr(start), nullptr, false);
  if (parsed.is_discarded()) return Error{"qemu-img " + command + " has an invalid output"};
  return parsed;
}

// Takes the directory back from QEMU's user, who could lead root to another server with a link.
bool reclaim_socket(const std::string& directory, const std::string& socket) {
  struct stat status{};
  return ::chown(directory.c_str(), 0, 0) == 0 && ::chmod(directory.c_str(), 0700) == 0 &&
         ::lstat(socket.c_str(), &status) == 0 && S_ISSOCK(status.st_mode);
}

}  // namespace

std::string DiskImage::passphrase_id() const {
  return (options.contains("encrypt") ? options.at("encrypt") : options).value("key-secret", "");
}

std::vector<WritableDisk> writable_disks(const std::string& xml) {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());
  std::vector<WritableDisk> found;
  for (const pugi::xml_node& disk : document.child("domain").child("devices").children("disk")) {
    const std::string device = disk.attribute("device").as_string("disk");
    if ((device != "disk" && device != "lun") || disk.child("readonly")) continue;
    found.push_back({xml_value(disk.child("target"), "dev"), !disk.child("shareable").empty(),
                     device == "lun" || xml_value(disk, "type") == "vhostuser",
                     !disk.child("transient").empty()});
  }
  return found;
}

std::map<std::string, KnownDisk> identified_disks(const KnownDisks& known, const std::string& xml) {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());

  auto disks = identify_disks(known, domain::read_signatures(document.child("domain")));
  for (const WritableDisk& disk : writable_disks(xml)) {
    disks.try_emplace(disk.target, KnownDisk{new_disk_id({}, disk.target), "", disk.target, true});
  }
  return disks;
}

Result<DiskImage> describe_disk_image(libvirt::Session& session, const std::string& xml,
                                      const std::string& target) {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());
  for (const pugi::xml_node& disk : document.child("domain").child("devices").children("disk")) {
    if (xml_value(disk.child("target"), "dev") != target) continue;
    DiskImage image;
    image.target = target;
    image.format = disk.child("driver").attribute("type").as_string("raw");
    const auto options = libvirt::read_block_options(disk, lookups_through(session), image.secrets);
    if (!options) return options.error().in("cannot open the disk " + target);
    image.options = options.value();
    image.path = image.options.at("file").value("filename", "");
    // This includes devices, because a link on shared storage can lead to one.
    if (image.path.empty() || !needs_qemu_user(image.path)) return image;
    const auto uid = qemu_uid(session, xml);
    const auto account = uid ? helper::find_account(uid.value()) : uid.error();
    if (!account) return account.error().in("cannot open the disk " + target);
    image.user = account.value();
    return image;
  }
  return Error{"the domain has no disk " + target};
}

Result<DiskImage> activate_image(const libvirt::Session& session, DiskImage image) {
  std::vector<std::string> paths;
  const nlohmann::json options = image.options.flatten();
  for (const auto& [key, value] : options.items()) {
    if (key.ends_with("/filename")) paths.push_back(value.get<std::string>());
  }
  auto use = SharedVolumes(session.run_dir()).use(paths);
  if (!use) return use.error().in("cannot open the disk " + image.target);
  if (!use.value().empty())
    image.use = std::make_shared<const ActiveVolumes>(std::move(use).value());
  return image;
}

Result<DiskImage> find_disk_image(libvirt::Session& session, const std::string& xml,
                                  const std::string& target) {
  auto image = describe_disk_image(session, xml, target);
  return image ? activate_image(session, std::move(image).value()) : image.error();
}

std::string isolate_disk(const std::string& xml, const std::string& target) {
  pugi::xml_document whole;
  whole.load_buffer(xml.data(), xml.size());
  pugi::xml_document part;
  pugi::xml_node root = part.append_child("domain");
  for (const pugi::xml_node& label : whole.child("domain").children("seclabel")) {
    root.append_copy(label);
  }
  for (const pugi::xml_node& disk : whole.child("domain").child("devices").children("disk")) {
    if (disk.child("target").attribute("dev").value() != target) continue;
    root.append_child("devices").append_copy(disk);
  }
  std::ostringstream text;
  root.print(text, "", pugi::format_raw);
  return text.str();
}

Result<std::string> run_qemu_img(const JobContext& context, const DiskImage& image,
                                 const std::string& command,
                                 const std::vector<std::string>& arguments,
                                 const ChildProcess::OutputHandler& on_progress) {
  auto spawned = spawn_qemu_tool(context, image, {"/usr/bin/qemu-img", command}, arguments);
  if (!spawned) return spawned.error();
  ChildProcess process = std::move(spawned).value();
  std::string output;
  const auto collect = [&, keep = append_to(output, kMaxQemuOutput)](std::string_view text) {
    const std::size_t line_end = on_progress ? text.rfind('\r') : text.npos;
    if (line_end != text.npos) on_progress(text);
    keep(text.substr(line_end + 1));
  };
  const auto succeeded =
      helper::supervise(process, collect, watch_qemu_tool(context, process, "qemu-img " + command));
  if (!succeeded) return succeeded.error();
  // The last tables of a qcow2 image are written after the exit code has been decided.
  const bool has_lost_tables = output.find("qemu-img: Failed to flush") != output.npos;
  if (succeeded.value() && !has_lost_tables) return output;
  return Error{fmt::format("qemu-img {} failed: {}", command, trimmed(output))};
}

Result<nlohmann::json> query_qemu_img(const JobContext& context, const DiskImage& image,
                                      const std::string& command,
                                      std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), "--output=json");
  const auto output = run_qemu_img(context, image, command, arguments);
  if (!output) return output.error();
  return parse_qemu_img_output(command, output.value());
}

Result<nlohmann::json> check_qcow2(const JobContext& context, const DiskImage& image) {
  auto spawned = spawn_qemu_tool(context, image, {"/usr/bin/qemu-img", "check"},
                                 {"--output=json", image.name()});
  if (!spawned) return spawned.error();
  ChildProcess process = std::move(spawned).value();
  // The JSON follows one line for each finding.
  std::string output;
  const auto keep_end = [&](std::string_view text) {
    output += text;
    if (output.size() > kMaxQemuOutput) output.erase(0, kMaxQemuOutput / 2);
  };
  const auto ended =
      helper::supervise(process, keep_end, watch_qemu_tool(context, process, "qemu-img check"));
  if (!ended) return ended.error();
  auto parsed = parse_qemu_img_output("check", output);
  if (parsed || ended.value()) return parsed;
  return Error{"qemu-img check failed: " + last_lines(output, 300)};
}

Result<BlockNode> inspect_image(const JobContext& context, const DiskImage& image) {
  DiskImage top = image;
  top.options.erase("backing");  // this command opens no backing file, and rejects its options
  const auto output = query_qemu_img(context, top, "info", {"--force-share", top.name()});
  if (!output) return output.error();
  const nlohmann::json& info = output.value();
  BlockNode node;
  try {
    node.size = info.at("virtual-size").get<std::uint64_t>();
    node.is_corrupt =
        info.value(nlohmann::json::json_pointer("/format-specific/data/corrupt"), false);
    node.backing_name = info.value("backing-filename", "");
    for (const nlohmann::json& snapshot : info.value("snapshots", nlohmann::json::array())) {
      node.snapshots.insert(snapshot.at("name").get<std::string>());
    }
    const nlohmann::json::json_pointer bitmaps("/format-specific/data/bitmaps");
    for (const nlohmann::json& bitmap : info.value(bitmaps, nlohmann::json::array())) {
      node.bitmaps.push_back({bitmap.at("name").get<std::string>(),
                              bitmap.at("flags") == nlohmann::json::array({"auto"})});
      if (bitmap.at("flags").empty()) node.anchors.insert(node.bitmaps.back().name);
    }
  } catch (const nlohmann::json::exception& error) {
    return Error{error.what()}.in("qemu-img info has an invalid output");
  }
  return node;
}

Status sync_image(const DiskImage& image) {
  if (image.path.empty()) return ok_status();
  const ActingAs acting(image.user);
  const Descriptor file(::open(image.path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  if (file && ::fsync(file.get()) == 0) return ok_status();
  return system_error("cannot sync " + image.path, errno);
}

Status allocate_first_block(const DiskImage& image) {
  if (image.path.empty() || image.driver() != "raw" ||
      image.options.at("file").at("driver") != "file") {
    return ok_status();
  }
  const ActingAs acting(image.user);
  const Descriptor file(::open(image.path.c_str(), O_RDWR | O_CLOEXEC | O_NONBLOCK));
  std::string block(4096, '\0');
  const ssize_t length = file ? ::pread(file.get(), block.data(), block.size(), 0) : -1;
  if (block.find_first_not_of('\0') != block.npos) return ok_status();
  if (length >= 0 &&
      ::pwrite(file.get(), block.data(), static_cast<std::size_t>(length), 0) == length &&
      ::fsync(file.get()) == 0) {
    return ok_status();
  }
  return system_error("cannot allocate the first block of " + image.path, errno);
}

Status check_readable(const JobContext& context, const DiskImage& image) {
  const auto mapped = run_qemu_img(
      context, image, "map", {"--output=json", "--force-share", "--max-length=512", image.name()});
  return mapped ? ok_status() : mapped.error();
}

Result<Descriptor> connect_socket(const std::string& path) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (path.size() >= sizeof address.sun_path) return Error{path + " is too long for a socket"};
  path.copy(address.sun_path, path.size());
  Descriptor connection(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  const timeval timeout{10, 0};
  if (::setsockopt(connection.get(), SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) != 0 ||
      ::connect(connection.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) != 0) {
    return system_error("cannot connect to the NBD server", errno);
  }
  return Result<Descriptor>(std::move(connection));
}

Result<DiskServer> DiskServer::start(const JobContext& context, const DiskImage& image,
                                     const std::vector<std::string>& arguments) {
  std::string directory = context.directory + "/nbd-XXXXXX";
  if (::mkdtemp(directory.data()) == nullptr ||
      (image.user && ::chown(directory.c_str(), image.user->uid, image.user->gid) != 0)) {
    return system_error("cannot create " + directory, errno);
  }
  // qemu-nbd writes this file after it has begun to listen.
  const std::string ready = directory + "/pid";
  const std::string socket = directory + "/nbd";
  std::vector<std::string> tail = {"--persistent", "--shared=0", "--socket=" + socket,
                                   "--pid-file=" + ready};
  tail.insert(tail.end(), arguments.begin(), arguments.end());
  tail.push_back(image.name());
  auto spawned = spawn_qemu_tool(context, image, {"/usr/bin/qemu-nbd"}, tail);
  if (!spawned) return spawned.error();
  DiskServer server(std::move(spawned).value(), socket, context.options.stall_timeout);
  if (std::ranges::count(arguments, "--read-only") == 0) server.written_ = image;
  const nlohmann::json options = image.options.flatten();
  for (const auto& [key, value] : options.items()) {
    if (key.ends_with("/driver") && value == "rbd") server.uses_rbd_ = true;
  }
  std::string output;
  const auto check = watch_qemu_tool(context, server.process_, "qemu-nbd");
  while (server.process_.exit_fd() >= 0) {
    if (const Status going = check(); !going) return going.error();
    if (server.process_.wait(kQemuToolPoll, append_to(output, kMaxQemuOutput))) {
      return Error{fmt::format("cannot open the disk {}: {}", image.target, trimmed(output))};
    }
    if (::access(ready.c_str(), F_OK) == 0 && ::access(socket.c_str(), F_OK) == 0) {
      if (image.user && !reclaim_socket(directory, socket)) return Error{"cannot secure " + socket};
      return Result<DiskServer>(std::move(server));
    }
  }
  return Error{"cannot watch qemu-nbd"};
}

DiskImage DiskServer::as_image() const {
  DiskImage image;
  image.options = {{"driver", "nbd"}, {"server", {{"type", "unix"}, {"path", socket_}}}};
  return image;
}

DiskServer::~DiskServer() {
  constexpr Duration kCloseTimeout{3000};
  if (!uses_rbd_ || process_.pid() < 0) return;
  process_.send_signal(SIGTERM);
  std::ignore = process_.wait(kCloseTimeout, [](std::string_view) {});
}

Status DiskServer::stop() {
  ::syscall(SYS_pidfd_send_signal, process_.exit_fd(), SIGTERM, nullptr, 0U);
  std::string output;
  const auto ended = process_.wait(timeout_, append_to(output, kMaxQemuOutput));
  if (ended && ended->succeeded()) return written_ ? allocate_first_block(*written_) : ok_status();
  return Error{fmt::format("qemu-nbd did not close the disk: {}", trimmed(output))};
}

}  // namespace clusterd::block
