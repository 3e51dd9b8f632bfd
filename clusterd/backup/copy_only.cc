#include "clusterd/backup/copy_only.h"

#include <algorithm>
#include <cstdint>
#include <functional>
#include <nlohmann/json.hpp>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <variant>

#include "clusterd/base/result.h"
#include "clusterd/domain/values.h"
#include "resource-agents/libvirt/guest/agent_json.h"
#include "resource-agents/libvirt/guest/guest_agent.h"
#include "resource-agents/probes/qga_protocol.h"

namespace clusterd::backup {
namespace {

using libvirt::json_member;

// VssOption exists since QEMU 8.0. virtio-win numbers its builds from 100, and that one is 106.
bool has_vss_option(const nlohmann::json& info) {
  const nlohmann::json& version = json_member(info, "version");
  if (!version.is_string()) return false;
  const auto& text = version.get_ref<const std::string&>();
  const std::uint64_t major = domain::parse_whole(text.substr(0, text.find('.'))).value_or(0);
  return major >= 106 || (major >= 8 && major < 100);
}

// Only an agent for Linux has this command.
bool can_set_vcpus(const nlohmann::json& info) {
  return std::ranges::any_of(json_member(info, "supported_commands"), [](const auto& command) {
    return json_member(command, "name") == "guest-set-vcpus" &&
           json_member(command, "enabled") == true;
  });
}

// The agent reads the value at each freeze, and each update of the agent resets it. 5 is
// VSS_BT_COPY.
Status set_vss_option(const libvirt::AgentCommand& send, const std::function<bool()>& wait) {
  const auto pid = probes::read_pid(send(probes::exec_command(
      {"reg.exe", "add", R"(HKLM\SYSTEM\CurrentControlSet\Services\QEMU Guest Agent VSS Provider)",
       "/v", "VssOption", "/t", "REG_DWORD", "/d", "5", "/f"})));
  if (const auto* failure = std::get_if<libvirt::AgentFailure>(&pid)) return Error{failure->detail};
  while (wait()) {
    const auto reply = probes::read_status(send(probes::status_command(std::get<0>(pid))));
    const auto* status = std::get_if<probes::ExecStatus>(&reply);
    if (status == nullptr) return Error{std::get<libvirt::AgentFailure>(reply).detail};
    if (!status->exited) continue;
    if (!status->killed && status->code == 0) return ok_status();
    return Error{"reg.exe has failed: " + status->output};
  }
  return Error{"reg.exe has not finished"};
}

}  // namespace

Status ensure_copy_only(const libvirt::AgentCommand& send, const std::function<bool()>& wait) {
  const auto system = libvirt::query_agent(send, "guest-get-osinfo");
  if (!system) return system.error().in("cannot identify the guest's operating system");
  const bool is_windows = json_member(system.value(), "id") == "mswindows";
  if (system.value().is_object() && !is_windows) return ok_status();
  const auto info = libvirt::query_agent(send, "guest-info");
  if (!info) return info.error().in("cannot identify the guest agent");
  if (!is_windows && can_set_vcpus(info.value())) return ok_status();
  if (!is_windows) {
    return Error{
        "the guest may run Windows, where a freeze breaks SQL Server's own backups. Update its "
        "guest agent, or allow it guest-get-osinfo"};
  }
  const std::string risk =
      "Windows counts a freeze as a full backup, which breaks SQL Server's own backups. ";
  if (!has_vss_option(info.value())) {
    return Error{risk + "Update the guest agent to 8.0 or later (106 in virtio-win)"};
  }
  const Status set = set_vss_option(send, wait);
  if (set) return set;
  return set.error().in(risk + "Allow the guest agent to run reg.exe (guest-exec)");
}

}  // namespace clusterd::backup
