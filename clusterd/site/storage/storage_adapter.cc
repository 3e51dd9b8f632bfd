#include "clusterd/site/storage/storage_adapter.h"

#include <fmt/core.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <filesystem>

#include "clusterd/base/text.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/helper/supervise.h"
#include "clusterd/os/memory_file.h"
#include "clusterd/os/wall_clock.h"

namespace clusterd::site {
namespace {

constexpr Duration kAdapterTimeout = std::chrono::minutes(5);
constexpr Duration kAdapterConnectTimeout{10000};
constexpr Duration kAdapterClockTolerance{5000};
constexpr std::size_t kMaxAdapterOutput = 64 * 1024;
constexpr std::size_t kMaxAdapterMessage = 300;

Result<std::string> find_adapter(const block::JobOptions& options, const std::string& name) {
  namespace fs = std::filesystem;
  if (!is_name(name)) return Error{"the name of the storage adapter is invalid"};
  for (const fs::path directory : options.storage_adapter_dirs) {
    std::error_code missing;
    if (fs::is_regular_file(directory / name, missing)) return (directory / name).string();
  }
  return Error{fmt::format("the storage adapter {} is not installed in {}", name,
                           joined(options.storage_adapter_dirs, " or "))};
}

}  // namespace

Result<AdapterReply> parse_adapter_reply(std::string_view text, ClusterTime now) {
  AdapterReply reply;
  if (trimmed(text).empty()) return reply;
  const auto json = nlohmann::json::parse(text, nullptr, false);
  if (!json.is_object()) return Error{"the reply is not a JSON object"};
  if (const auto time = json.find("point_time_ms"); time != json.end() && !time->is_null()) {
    const auto latest = static_cast<std::uint64_t>((now + kAdapterClockTolerance).ms);
    if (!time->is_number_unsigned() || time->get<std::uint64_t>() > latest) {
      return Error{"point_time_ms is not a time in the past; check the clocks of both sites"};
    }
    reply.point = ClusterTime{} + Duration(time->get<std::int64_t>());
  }
  const auto disks = json.find("disks");
  if (disks == json.end()) return reply;
  if (!disks->is_object()) return Error{"disks is not an object"};
  for (const auto& disk : disks->items()) {
    if (!disk.value().is_string()) return Error{"a value of disks is not a string"};
    reply.disks[disk.key()] = disk.value().get<std::string>();
  }
  return reply;
}

nlohmann::json describe_disk(const block::DiskImage& image) {
  nlohmann::json disk = {{"target", image.target}, {"format", image.format}};
  if (!image.path.empty()) disk["path"] = image.path;
  const nlohmann::json& storage = image.options.at("file");
  if (storage.at("driver") != "rbd") return disk;
  nlohmann::json& rbd = disk["rbd"];
  for (const char* key : {"pool", "namespace", "image", "conf", "user"}) {
    if (storage.contains(key)) rbd[key] = storage.at(key);
  }
  if (storage.contains("key-secret")) rbd["key"] = image.secrets.at(storage.at("key-secret"));
  for (const nlohmann::json& server : storage.value("server", nlohmann::json::array())) {
    std::string address = server.at("host");
    if (address.find(':') != std::string::npos) address = "[" + address + "]";
    if (server.at("port") != "0") address += ":" + server.at("port").get<std::string>();
    rbd["monitors"].push_back(address);
  }
  return disk;
}

std::set<std::string> outgoing_disks(const std::string& running, const std::string& next) {
  std::set<std::string> targets;
  if (running.empty()) return targets;
  const auto staying = block::identified_disks({}, next);
  for (const auto& [target, disk] : block::identified_disks({}, running)) {
    const auto is_it = [&source = disk.source](const auto& other) {
      return is_same_disk(other.second.source, source);
    };
    if (!disk.source.empty() && std::ranges::none_of(staying, is_it)) targets.insert(target);
  }
  return targets;
}

Result<StorageAdapter> StorageAdapter::open(const block::JobContext& context,
                                            const AdapterSubject& subject) {
  const auto program = find_adapter(context.options, subject.adapter);
  if (!program) return program.error();
  const Status connected = context.session.ensure(libvirt::Clock::now() + kAdapterConnectTimeout);
  if (!connected) return connected.error();
  StorageAdapter adapter;
  adapter.program_ = program.value();
  adapter.request_ = {{"plan", subject.plan},
                      {"vm", subject.vm},
                      {"role", subject.owner ? "owner" : "standby"},
                      {"disks", nlohmann::json::array()}};
  for (const block::WritableDisk& disk : block::writable_disks(subject.xml)) {
    const auto image = block::find_disk_image(context.session, subject.xml, disk.target);
    if (!image) return image.error();
    adapter.request_["disks"].push_back(describe_disk(image.value()));
    adapter.images_.emplace(disk.target, image.value());
  }
  for (const std::string& target : outgoing_disks(subject.running, subject.xml)) {
    const auto image = block::find_disk_image(context.session, subject.running, target);
    if (!image) return image.error();
    adapter.request_["disks"].push_back(describe_disk(image.value()));
  }
  return adapter;
}

Result<AdapterReply> StorageAdapter::call(const block::JobContext& context,
                                          const std::string& action, bool force) const {
  const std::string what = std::filesystem::path(program_).filename().string() + " " + action;
  // A VM without disks has no data that could be missing.
  if (request_.at("disks").empty()) return AdapterReply{wall_now(), {}};
  nlohmann::json request = request_;
  request["force"] = force;
  const std::string input = request.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  const Descriptor errors(::memfd_create("stderr", MFD_CLOEXEC));
  if (!errors) return Error{"cannot create a memory file"}.in(what);
  SpawnRequest spawn{.command = {program_, action},
                     .environment = {"PATH=/usr/sbin:/usr/bin:/sbin:/bin"},
                     .input = input,
                     .error_fd = errors.get()};
  if (context.lock_fd >= 0) spawn.pass_fds = {context.lock_fd};
  auto spawned = ChildProcess::spawn(spawn);
  if (const auto* failed = std::get_if<NotSpawned>(&spawned)) return Error{failed->problem};
  auto& process = std::get<ChildProcess>(spawned);
  std::string output;
  const auto deadline = libvirt::Clock::now() + kAdapterTimeout;
  const auto succeeded =
      helper::supervise(process, append_to(output, kMaxAdapterOutput), [&]() -> Status {
        if (context.cancelled()) return Error{what + " was interrupted"};
        return libvirt::Clock::now() > deadline ? Error{what + " has timed out"} : ok_status();
      });
  if (!succeeded) return succeeded.error();
  if (!succeeded.value()) {
    return Error{last_lines(end_of_file(errors, 4 * kMaxAdapterMessage), kMaxAdapterMessage)}.in(
        what + " failed");
  }
  const auto reply = parse_adapter_reply(output, wall_now());
  return reply ? reply : reply.error().in(what);
}

}  // namespace clusterd::site
