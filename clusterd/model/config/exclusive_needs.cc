#include "clusterd/model/config/exclusive_needs.h"

namespace clusterd {
namespace {

bool is_exclusive_need(const DeviceFacts& device, const Need& need) {
  if (is_host_device(need)) return need.kind != NeedKind::scsi_device || !device.shareable;
  return need.kind == NeedKind::tcp_port || need.details.contains(need_detail::kExclusive);
}

}  // namespace

std::set<Need> exclusive_needs(const Devices& devices) {
  std::set<Need> needs;
  for (const auto& [key, device] : devices) {
    for (const Need& need : device.needs) {
      if (is_exclusive_need(device, need)) needs.insert(need);
    }
  }
  return needs;
}

bool needs_collide(const Need& a, const Need& b) {
  if (a.kind != b.kind || a.name != b.name) return false;
  const auto is_any = [](const std::string& address) {
    return address.empty() || address == "0.0.0.0" || address == "::";
  };
  const char* const key =
      a.kind == NeedKind::usb_device ? need_detail::kUsbAddress : need_detail::kAddress;
  const std::string one = a.detail(key);
  const std::string other = b.detail(key);
  return one == other || is_any(one) || is_any(other);
}

}  // namespace clusterd
