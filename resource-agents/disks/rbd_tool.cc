#include "resource-agents/disks/rbd_tool.h"

#include <fmt/core.h>

#include <cstring>
#include <iterator>
#include <sstream>

#include "clusterd/base/text.h"
#include "clusterd/os/free_space.h"
#include "clusterd/os/helper/sandbox.h"
#include "resource-agents/libvirt/connection/secrets.h"

namespace clusterd::disks {
namespace {

constexpr Duration kRbdToolTimeout{25000};
constexpr Duration kSecretTimeout{5000};
constexpr std::size_t kMaxRbdOutput = 1024 * 1024;
constexpr std::string_view kErrorPrefix = "error ";
constexpr int kLibraryMissing = 127;  // the exit status of the dynamic linker

Result<RbdInspection> parse_inspection(const std::string& line, bool may_blocklist) {
  if (line.starts_with(kErrorPrefix)) return Error{line.substr(kErrorPrefix.size())};
  std::istringstream words(line);
  std::string first;
  words >> first;
  if (first != "clients" && first != "unlocked") return Error{"unexpected output: " + line};
  return RbdInspection{
      may_blocklist, first == "clients", {std::istream_iterator<std::string>(words), {}}};
}

}  // namespace

bool has_same_credentials(const Need& one, const Need& other) {
  using namespace need_detail;
  for (const char* key : {kHosts, kUser, kSecretUuid, kSecretUsage, kConfigFile}) {
    if (one.detail(key) != other.detail(key)) return false;
  }
  return true;
}

DiskStatus identify_client(const Need& disk, const RbdInspection& found, const DiskStatus& before) {
  if (!found.uses_lock) return {};
  DiskStatus status{DiskIo::ok, DiskLock::unidentified, kRbdLockTimeout};
  if (before.client && found.clients.contains(before.client->address)) {
    status.client = RbdClient{disk, before.client->address};
  } else if (found.clients.size() == 1) {
    status.client = RbdClient{disk, *found.clients.begin()};
  }
  if (!found.may_blocklist) {
    status.lock = DiskLock::denied;
  } else if (status.client) {
    status.lock = DiskLock::removable;
    status.lease = Duration(0);
  } else {
    status.problem = fmt::format("{} clients have the image open from the address of this node",
                                 found.clients.size());
  }
  return status;
}

ResourceResult parse_open_result(const std::string& line, std::optional<std::uint64_t> min_free) {
  std::istringstream words(line);
  if (std::string first; words >> first && first == "opened") {
    FreeSpace space;
    std::string pool;
    if (!std::getline(words >> space.size >> space.free >> std::ws, pool)) return {};
    const auto detail = describe_shortage(space, min_free);
    if (!detail) return {};
    return {.shortage = SpaceShortage{"rbd:" + pool, *detail}};
  }
  if (line == "rejected") return {CheckCause::no_access, "Ceph rejects the user or the key"};
  if (line == "denied") return {CheckCause::no_access, "the Ceph user lacks the permission"};
  if (line == "missing") return {CheckCause::missing, "Ceph has no such pool, image or snapshot"};
  if (!line.starts_with(kErrorPrefix)) return {CheckCause::undetermined, "unexpected output"};
  return {CheckCause::undetermined, line.substr(kErrorPrefix.size())};
}

Result<std::string> RbdTool::key_of(libvirt::Session& session, const Need& disk) const {
  const std::string uuid = disk.detail(need_detail::kSecretUuid);
  const std::string usage = disk.detail(need_detail::kSecretUsage);
  if (uuid.empty() && usage.empty()) return std::string();
  const Status connected = session.ensure(libvirt::Clock::now() + kSecretTimeout);
  if (!connected) return connected.error();
  return libvirt::read_secret(session, uuid, VIR_SECRET_USAGE_TYPE_CEPH, usage, secrets_);
}

// Ceph's own messages are discarded, because they can quote a key.
Result<std::vector<std::string>> RbdTool::run(libvirt::Session& session, const char* action,
                                              const Need& disk,
                                              const std::vector<std::string>& more,
                                              std::optional<Duration> timeout) const {
  auto found = key_of(session, disk);
  if (!found) return found.error();
  std::string key = std::move(found).value();
  SpawnRequest request{{program_, action, disk.detail(need_detail::kUser),
                        disk.detail(need_detail::kHosts), disk.detail(need_detail::kConfigFile)},
                       {},
                       key,
                       true};
  request.command.insert(request.command.end(), more.begin(), more.end());
  // Ceph's default keyring may be readable only by root or by Ceph. A failover waits for this.
  auto launched = helper::launch({.calls = helper::SystemCalls::ordinary,
                                  .capabilities = {CAP_DAC_READ_SEARCH},
                                  .network = true,
                                  .all_files = true,
                                  .keeps_priority = true},
                                 std::move(request));
  ::explicit_bzero(key.data(), key.size());
  if (!launched) return launched.error();
  ChildProcess process = std::move(launched).value();
  std::string output;
  const auto ended =
      process.wait(timeout.value_or(kRbdToolTimeout), append_to(output, kMaxRbdOutput));
  if (!ended) return Error{"Ceph did not respond in time"};
  std::vector<std::string> lines;
  std::istringstream text(output);
  for (std::string line; std::getline(text, line);) lines.push_back(line);
  if (ended->succeeded() && !lines.empty()) return lines;
  if (!lines.empty() && lines.back().starts_with(kErrorPrefix)) {
    return Error{lines.back().substr(kErrorPrefix.size())};
  }
  if (ended->code == helper::kLaunchFailed) return Error{"cannot start " + program_};
  if (ended->code == kLibraryMissing) return Error{program_ + " needs the package librbd1"};
  return Error{fmt::format("{} ended with {} {}", program_, ended->by_signal ? "signal" : "status",
                           ended->code)};
}

std::vector<Result<RbdInspection>> RbdTool::inspect(libvirt::Session& session,
                                                    const std::vector<Need>& disks) const {
  std::vector<std::string> images;
  for (const Need& disk : disks) images.push_back(disk.detail(need_detail::kImage));
  const auto lines = run(session, "inspect", disks.front(), images);
  std::vector<Result<RbdInspection>> results;
  for (std::size_t i = 1; i <= disks.size(); ++i) {
    if (!lines) {
      results.emplace_back(lines.error());
    } else {
      const std::vector<std::string>& text = lines.value();
      results.push_back(parse_inspection(i < text.size() ? text[i] : "", text[0] == "permitted"));
    }
  }
  return results;
}

std::vector<ResourceResult> RbdTool::open(libvirt::Session& session, const std::vector<Need>& disks,
                                          std::optional<std::uint64_t> min_free) const {
  std::vector<std::string> images;
  for (const Need& disk : disks) {
    const std::string snapshot = disk.detail(need_detail::kSnapshot);
    images.push_back(disk.detail(need_detail::kImage) + (snapshot.empty() ? "" : "@" + snapshot));
  }
  const auto lines = run(session, "open", disks.front(), images);
  std::vector<ResourceResult> results;
  for (std::size_t i = 0; i < disks.size(); ++i) {
    if (!lines) {
      results.push_back({CheckCause::undetermined, lines.error().message});
    } else {
      // A rejected login prints one line for all images.
      const std::vector<std::string>& text = lines.value();
      const std::size_t at = text[0] == "rejected" ? 0 : i;
      std::istringstream fields(at < text.size() ? text[at] : "");
      std::string access;
      std::string fsid;
      std::string record;
      std::getline(std::getline(std::getline(fields, access, '\t'), fsid, '\t'), record);
      ResourceResult& result = results.emplace_back(parse_open_result(access, min_free));
      const bool is_written = disks[i].detail(need_detail::kWritable) == "yes";
      if (!is_written) result.shortage.reset();
      if (fsid.empty()) continue;
      // Two VMs may reach one Ceph cluster through different monitors.
      const Digest image = digest_of(fsid + " " + images[i]);
      if (is_written) {
        result.writes = image;
        result.use = parse_use_record(record);
      } else {
        result.reads.insert(image);
      }
    }
  }
  return results;
}

Status RbdTool::write_records(libvirt::Session& session, const std::vector<Need>& disks,
                              const std::map<Digest, UseRecord>& records) const {
  std::vector<std::string> arguments;
  for (const Need& disk : disks) {
    const auto record = records.find(clusterd::key_of(disk));
    if (record == records.end()) continue;
    arguments.insert(arguments.end(), {disk.detail(need_detail::kImage), to_text(record->second)});
  }
  if (arguments.empty()) return ok_status();
  const auto lines = run(session, "record", disks.front(), arguments);
  return lines ? ok_status() : lines.error();
}

Result<bool> RbdTool::release(libvirt::Session& session, const RbdClient& client) const {
  const std::string image = client.disk.detail(need_detail::kImage);
  const auto lines = run(session, "release", client.disk, {image, client.address});
  if (!lines) return lines.error().in(image);
  return lines.value().front() == "released";
}

}  // namespace clusterd::disks
