// SysrqReset resets this host through the kernel's SysRq key "b".
//
// reboot() is no alternative. It first stops the hardware watchdog and shuts the devices down,
// which can block on dead storage while the VMs keep running.
//
// Never link this class into a test. Its independent conditions are the initial PID namespace, a
// running watchdog of the kernel, and a mount that only clusterd-watchdog.service provides.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "fencing/watchdog/software_reset.h"

namespace clusterd::watchdog {

class SysrqReset final : public SoftwareReset {
 public:
  [[nodiscard]] Status check(const std::string& device) const override;
  [[nodiscard]] Status reset(const std::string& device) override;
};

}  // namespace clusterd::watchdog
