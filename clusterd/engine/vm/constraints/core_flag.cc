#include "clusterd/engine/vm/constraints/core_flag.h"

#include <cstdint>
#include <optional>

#include "clusterd/base/notice.h"
#include "clusterd/model/vm/definition.h"
#include "clusterd/model/vm/inventory.h"
#include "clusterd/notices/hardware.h"

namespace clusterd {

std::optional<Notice> core_flag_refusal(CoreFlag flag, const HostFacts& target) {
  constexpr std::uint32_t kReportingQemu = 10'000'000;
  constexpr std::uint32_t kIgnoringLibvirt = 11'010'000;
  if (target.qemu_version == 0 || target.libvirt_version == 0) return std::nullopt;
  if (target.libvirt_version >= kIgnoringLibvirt) return std::nullopt;
  const bool reports = target.qemu_version >= kReportingQemu;
  if (flag == CoreFlag::absent && reports) return notice::excluded_core_flag_added();
  if (flag == CoreFlag::present && !reports) return notice::excluded_core_flag_missing();
  return std::nullopt;
}

}  // namespace clusterd
