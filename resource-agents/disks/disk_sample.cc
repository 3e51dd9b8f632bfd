#include "resource-agents/disks/disk_sample.h"
#include "resource-agents/libvirt/inventory/brief_pause.h"

#include <fmt/core.h>
#include <libvirt/libvirt-qemu.h>

#include <algorithm>
#include <nlohmann/json.hpp>

namespace clusterd::disks {
namespace {

constexpr std::size_t kMaxQueues = 1024;  // QEMU's limit

// Returns nullopt if the device has no such queue.
Result<std::optional<VirtioQueue>> read_queue(libvirt::Session& session, virDomainPtr domain,
                                              const std::string& alias, std::size_t number) {
  // libvirt allows only letters, digits, "-" and "_" in an alias.
  const std::string command =
      fmt::format(R"({{"execute":"x-query-virtio-queue-status","arguments":)"
                  R"({{"path":"/machine/peripheral/{}/virtio-backend","queue":{}}}}})",
                  alias, number);
  char* raw = nullptr;
  const int returned = session.call("virDomainQemuMonitorCommand", [&] {
    return virDomainQemuMonitorCommand(domain, command.c_str(), &raw, 0);
  });
  const libvirt::Text text(raw);
  if (returned < 0) return std::optional<VirtioQueue>();
  const Error unsupported{"QEMU does not support x-query-virtio-queue-status in its known form"};
  const auto reply = nlohmann::json::parse(text.get(), nullptr, false);
  const auto status = reply.find("return");
  if (status == reply.end()) {
    const nlohmann::json::json_pointer kind("/error/class");
    if (reply.contains(kind) && reply.at(kind) == "CommandNotFound") return unsupported;
    return std::optional<VirtioQueue>();
  }
  const auto in_flight = status->find("inuse");
  const auto completed = status->find("used-idx");
  for (const auto& field : {in_flight, completed}) {
    if (field == status->end() || !field->is_number_unsigned()) return unsupported;
  }
  return std::optional(
      VirtioQueue{in_flight->get<std::uint64_t>(), completed->get<std::uint64_t>()});
}

}  // namespace

std::optional<std::uint64_t> read_writes(libvirt::Session& session, virDomainPtr domain,
                                         const std::string& target) {
  virDomainBlockStatsStruct stats{};
  const int returned = session.call("virDomainBlockStats", [&] {
    return virDomainBlockStats(domain, target.c_str(), &stats, sizeof stats);
  });
  if (returned < 0) return std::nullopt;
  return static_cast<std::uint64_t>(stats.wr_req);
}

std::optional<bool> is_monitor_hung(libvirt::Session& session, virDomainPtr domain,
                                    Duration limit) {
  virDomainControlInfo info{};
  const int returned = session.call("virDomainGetControlInfo",
                                    [&] { return virDomainGetControlInfo(domain, &info, 0); });
  if (returned < 0) return std::nullopt;
  if (info.state == VIR_DOMAIN_CONTROL_ERROR) {
    return info.details == VIR_DOMAIN_CONTROL_ERROR_REASON_MONITOR;
  }
  const bool late = info.stateTime >= static_cast<std::uint64_t>(limit.count());
  if (info.state != VIR_DOMAIN_CONTROL_OCCUPIED || !late) return false;
  if (libvirt::has_brief_pause(libvirt::id_of(domain))) return true;  // its flush hangs
  // An internal snapshot occupies the monitor for minutes, and libvirt pauses the guest for it.
  int state = 0;
  const int read = session.call("virDomainGetState",
                                [&] { return virDomainGetState(domain, &state, nullptr, 0); });
  return read < 0 ? std::nullopt : std::optional(state == VIR_DOMAIN_RUNNING);
}

Result<std::vector<VirtioQueue>> read_queues(libvirt::Session& session, virDomainPtr domain,
                                             const std::string& alias) {
  std::vector<VirtioQueue> queues;
  while (queues.size() < kMaxQueues) {
    const auto queue = read_queue(session, domain, alias, queues.size());
    if (!queue) return queue.error();
    if (!queue.value()) break;
    queues.push_back(*queue.value());
  }
  if (std::ranges::all_of(queues, [](const auto& queue) { return queue.in_flight == 0; })) {
    return queues;
  }
  int state = 0;
  session.call("virDomainGetState", [&] { return virDomainGetState(domain, &state, nullptr, 0); });
  if (state != VIR_DOMAIN_RUNNING) queues.clear();
  return queues;
}

}  // namespace clusterd::disks
