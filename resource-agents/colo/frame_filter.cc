#include "resource-agents/colo/frame_filter.h"

#include <initializer_list>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/text.h"
#include "clusterd/base/time.h"
#include "clusterd/os/tool.h"
#include "resource-agents/libvirt/inventory/guest_interface.h"

namespace clusterd::colo {
namespace {

using libvirt::GuestInterface;

// Classic BPF, as the number of instructions and then "code true false operand" for each.
constexpr const char* kClassifier =
    "8,"
    "32 0 0 4294963248,"  // load SKF_AD_VLAN_TAG_PRESENT
    "21 0 5 0,"           // drop a tagged frame
    "40 0 0 12,"          // load the EtherType
    "21 2 0 2048,"        // pass IPv4
    "21 1 0 2054,"        // pass ARP
    "21 0 1 32821,"       // pass RARP, with which QEMU announces the guest after a takeover
    "6 0 0 4294967295,"   // TC_ACT_UNSPEC: libvirt's limit of the bandwidth still applies
    "6 0 0 2";            // TC_ACT_SHOT

Result<std::string> run_tc(const std::vector<std::string>& command) {
  const auto result = run_tool(command, Duration(5000), ToolStderr::captured);
  if (!result) return result.error();
  if (result.value().succeeded) return result.value().output;
  return Error{"tc has failed: " + sanitize_line(result.value().output, 200)};
}

// The guest's frames enter the host through a tap, but leave it through a macvtap device.
Result<std::string> run_on_filter(const char* verb, const GuestInterface& interface,
                                  std::initializer_list<std::string> arguments = {}) {
  const char* direction = interface.is_macvtap ? "egress" : "ingress";
  std::vector<std::string> command{"tc",      "filter", verb, "dev", interface.device,
                                   direction, "pref",   "1"};
  command.insert(command.end(), arguments);
  return run_tc(command);
}

Status add_filter(const GuestInterface& interface) {
  if (interface.device.empty()) return Error{"its interface is neither a tap nor a macvtap device"};
  const auto queues = run_tc({"tc", "qdisc", "show", "dev", interface.device});
  if (!queues) return queues.error();
  // libvirt and Open vSwitch add the qdisc `ingress` to limit the bandwidth. It has no egress.
  const auto has = [&](const char* text) { return queues.value().find(text) != std::string::npos; };
  if (!has("qdisc clsact ") && (interface.is_macvtap || !has("qdisc ingress "))) {
    const auto added = run_tc({"tc", "qdisc", "add", "dev", interface.device, "clsact"});
    if (!added) return added.error();
  }
  const auto replaced = run_on_filter(
      "replace", interface,
      {"protocol", "all", "handle", "1", "bpf", "direct-action", "bytecode", kClassifier});
  return replaced ? ok_status() : replaced.error();
}

}  // namespace

Status drop_unheld_frames(const std::vector<GuestInterface>& interfaces) {
  for (const GuestInterface& interface : interfaces) {
    const Status added = add_filter(interface);
    if (!added) return added.error().in("cannot drop the frames that QEMU does not hold");
  }
  return ok_status();
}

Status pass_all_frames(const std::vector<GuestInterface>& interfaces) {
  for (const GuestInterface& interface : interfaces) {
    if (interface.device.empty()) continue;
    auto result = run_on_filter("show", interface);
    if (result && result.value().find(kClassifier) != std::string::npos) {
      result = run_on_filter("delete", interface);
    }
    if (!result) return result.error();
  }
  return ok_status();
}

}  // namespace clusterd::colo
