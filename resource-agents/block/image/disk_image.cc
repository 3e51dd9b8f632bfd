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
#include <system_error>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/os/helper/sandbox.h"
#include "clusterd/os/helper/supervise.h"
#include "clusterd/os/memory_file.h"
#include "resource-agents/block/image/overlay.h"
#include "resource-agents/libvirt/pool_volumes.h"
#include "resource-agents/libvirt/secrets.h"

namespace clusterd::block {
namespace {

constexpr std::size_t kMaxQemuOutput = 1U << 20;
constexpr Duration kQemuToolPoll{20};

std::string xml_value(const pugi::xml_node& element, const char* attribute) {
  return element.attribute(attribute).value();
}

// Translates the <disk> element of libvirt into QEMU's block options.
class ImageReader {
 public:
  ImageReader(libvirt::Session& session, DiskImage& image) : session_(session), image_(image) {}

  // `element` is a <disk> or a <backingStore>.
  Result<nlohmann::json> layer(const pugi::xml_node& element, const std::string& format) {
    const auto storage = read_storage(element);
    if (!storage) return storage.error();
    nlohmann::json options = {{"driver", format}, {"file", storage.value()}};
    const pugi::xml_node source = element.child("source");
    if (source.child("slices") || source.child("dataStore")) {
      return Error{"slices and data stores are not supported"};
    }
    if (const pugi::xml_node encryption = child_of(element, "encryption")) {
      // A restore would replace such a header with one that the declaration cannot open.
      if (xml_value(encryption, "format") != "luks" ||
          xml_value(encryption, "engine") == "librbd") {
        return Error{"only encryption with format='luks' and engine='qemu' is supported"};
      }
      const auto id = add_secret(encryption.child("secret"), VIR_SECRET_USAGE_TYPE_VOLUME);
      if (!id) return id.error();
      if (format == "raw") {
        options.update({{"driver", "luks"}, {"key-secret", id.value()}});
      } else {
        options["encrypt"] = {{"format", "luks"}, {"key-secret", id.value()}};
      }
    }
    // Without this element, the image's header names the backing file, as it does for libvirt.
    const pugi::xml_node backing = element.child("backingStore");
    if (backing.child("source")) {
      const auto below = layer(backing, backing.child("format").attribute("type").as_string("raw"));
      if (!below) return below.error();
      options["backing"] = below.value();
    } else if (backing && format == "qcow2") {
      options["backing"] = nullptr;
    }
    return options;
  }

 private:
  // libvirt accepts some elements both in <source> and beside it.
  static pugi::xml_node child_of(const pugi::xml_node& element, const char* name) {
    const pugi::xml_node inner = element.child("source").child(name);
    return inner ? inner : element.child(name);
  }

  Result<std::string> add_secret(const pugi::xml_node& secret, virSecretUsageType type) {
    const auto value =
        libvirt::read_secret(session_, xml_value(secret, "uuid"), type, xml_value(secret, "usage"));
    if (!value) return value.error();
    const std::string id = fmt::format("secret{}", image_.secrets.size());
    image_.secrets[id] = value.value();
    return id;
  }

  Result<nlohmann::json> read_storage(const pugi::xml_node& element) {
    const pugi::xml_node source = element.child("source");
    const std::string type = element.attribute("type").as_string("file");
    if (type == "network") return read_network(element);
    const Result<std::string> path =
        type == "volume" ? libvirt::volume_path(session_.connection(), xml_value(source, "pool"),
                                                xml_value(source, "volume"))
                         : Result<std::string>(xml_value(source, type == "block" ? "dev" : "file"));
    if (!path) return path.error();
    if (!path.value().starts_with('/')) return Error{"this kind of " + type + " is not supported"};
    struct stat status {};
    const bool exists = ::stat(path.value().c_str(), &status) == 0;
    // This host's cache of a shared block device lacks what other hosts have written.
    if (exists ? S_ISBLK(status.st_mode) : type == "block") {
      return nlohmann::json{
          {"driver", "host_device"}, {"filename", path.value()}, {"cache", {{"direct", true}}}};
    }
    return nlohmann::json{{"driver", "file"}, {"filename", path.value()}};
  }

  Result<nlohmann::json> read_network(const pugi::xml_node& element) {
    const pugi::xml_node source = element.child("source");
    const std::string protocol = xml_value(source, "protocol");
    if (protocol == "rbd") return read_rbd(element);
    if (protocol != "nbd" || xml_value(source, "tls") == "yes") {
      return Error{"this use of the protocol " + protocol + " is not supported"};
    }
    const pugi::xml_node host = source.child("host");
    const nlohmann::json server =
        host.attribute("socket")
            ? nlohmann::json{{"type", "unix"}, {"path", xml_value(host, "socket")}}
            : nlohmann::json{{"type", "inet"},
                             {"host", xml_value(host, "name")},
                             {"port", host.attribute("port").as_string("10809")}};
    return nlohmann::json{
        {"driver", "nbd"}, {"server", server}, {"export", xml_value(source, "name")}};
  }

  Result<nlohmann::json> read_rbd(const pugi::xml_node& element) {
    const pugi::xml_node source = element.child("source");
    const std::string name = xml_value(source, "name");  // POOL/[NAMESPACE/]IMAGE
    const std::size_t first = name.find('/');
    const std::size_t last = name.rfind('/');
    if (first == std::string::npos) return Error{"the RBD image " + name + " has no pool"};
    nlohmann::json options = {
        {"driver", "rbd"}, {"pool", name.substr(0, first)}, {"image", name.substr(last + 1)}};
    if (last != first) options["namespace"] = name.substr(first + 1, last - first - 1);
    for (const pugi::xml_node& host : source.children("host")) {
      options["server"].push_back(
          {{"host", xml_value(host, "name")}, {"port", host.attribute("port").as_string("0")}});
    }
    if (const auto config = source.child("config")) options["conf"] = xml_value(config, "file");
    if (const auto snap = source.child("snapshot")) options["snapshot"] = xml_value(snap, "name");
    if (const pugi::xml_node auth = child_of(element, "auth")) {
      const auto id = add_secret(auth.child("secret"), VIR_SECRET_USAGE_TYPE_CEPH);
      if (!id) return id.error();
      options.update({{"user", xml_value(auth, "username")}, {"key-secret", id.value()}});
    }
    return options;
  }

  libvirt::Session& session_;
  DiskImage& image_;
};

// An image can name its backing files and servers, and these can belong to any user.
helper::Sandbox qemu_tool_sandbox(const StorageUser& user) {
  helper::Sandbox sandbox{.user = user.value_or(Account{}),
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
  std::vector<Descriptor> files;
  for (const auto& [id, value] : image.secrets) {
    const Descriptor& file = files.emplace_back(file_in_memory(value));
    if (!file) return Error{"cannot pass a secret to " + head.front()};
    request.command.push_back(
        fmt::format("--object=secret,id={},format=base64,file=/proc/self/fd/{}", id,
                    3 + request.pass_fds.size()));
    request.pass_fds.push_back(file.get());
  }
  if (context.lock_fd >= 0) request.pass_fds.push_back(context.lock_fd);
  request.command.insert(request.command.end(), tail.begin(), tail.end());
  return helper::launch(qemu_tool_sandbox(image.user), std::move(request));
}

// Takes the directory back from QEMU's user, who could lead root to another server with a link.
bool reclaim_socket(const std::string& directory, const std::string& socket) {
  struct stat status {};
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
                     device == "lun" || xml_value(disk, "type") == "vhostuser"});
  }
  return found;
}

Result<DiskImage> find_disk_image(libvirt::Session& session, const std::string& xml,
                                  const std::string& target) {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());
  for (const pugi::xml_node& disk : document.child("domain").child("devices").children("disk")) {
    if (xml_value(disk.child("target"), "dev") != target) continue;
    DiskImage image;
    image.target = target;
    image.format = disk.child("driver").attribute("type").as_string("raw");
    const auto options = ImageReader(session, image).layer(disk, image.format);
    if (!options) return options.error().in("cannot open the disk " + target);
    image.options = options.value();
    image.path = image.options.at("file").value("filename", "");
    if (image.options.at("file").at("driver") != "file" || !needs_qemu_user(image.path)) {
      return image;
    }
    const auto uid = qemu_uid(session, xml);
    const auto account = uid ? helper::find_account(uid.value()) : uid.error();
    if (!account) return account.error().in("cannot open the disk " + target);
    image.user = account.value();
    return image;
  }
  return Error{"the domain has no disk " + target};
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
                                 const std::vector<std::string>& arguments) {
  auto spawned = spawn_qemu_tool(context, image, {"/usr/bin/qemu-img", command}, arguments);
  if (!spawned) return spawned.error();
  ChildProcess process = std::move(spawned).value();
  std::string output;
  const auto succeeded =
      helper::supervise(process, append_to(output, kMaxQemuOutput),
                        watch_qemu_tool(context, process, "qemu-img " + command));
  if (!succeeded) return succeeded.error();
  if (succeeded.value()) return output;
  return Error{fmt::format("qemu-img {} failed: {}", command, trimmed(output))};
}

Result<nlohmann::json> query_qemu_img(const JobContext& context, const DiskImage& image,
                                      const std::string& command,
                                      std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), "--output=json");
  const auto output = run_qemu_img(context, image, command, arguments);
  if (!output) return output.error();
  // Warnings, such as those of Ceph, may precede the JSON.
  const std::string text = "\n" + output.value();
  const std::size_t start =
      std::min({text.find("\n{\n"), text.find("\n[\n"), text.find("\n[{"), text.size()});
  nlohmann::json parsed = nlohmann::json::parse(text.substr(start), nullptr, false);
  if (parsed.is_discarded()) return Error{"qemu-img " + command + " has an invalid output"};
  return parsed;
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
  return Error{std::generic_category().message(errno)}.in("cannot sync " + image.path);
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
    return Error{std::generic_category().message(errno)}.in("cannot connect to the NBD server");
  }
  return Result<Descriptor>(std::move(connection));
}

Result<DiskServer> DiskServer::start(const JobContext& context, const DiskImage& image,
                                     const std::vector<std::string>& arguments) {
  std::string directory = context.directory + "/nbd-XXXXXX";
  if (::mkdtemp(directory.data()) == nullptr ||
      (image.user && ::chown(directory.c_str(), image.user->uid, image.user->gid) != 0)) {
    return Error{std::generic_category().message(errno)}.in("cannot create " + directory);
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

Status DiskServer::stop() {
  ::syscall(SYS_pidfd_send_signal, process_.exit_fd(), SIGTERM, nullptr, 0U);
  std::string output;
  const auto ended = process_.wait(timeout_, append_to(output, kMaxQemuOutput));
  if (ended && ended->succeeded()) return ok_status();
  return Error{fmt::format("qemu-nbd did not close the disk: {}", trimmed(output))};
}

}  // namespace clusterd::block
