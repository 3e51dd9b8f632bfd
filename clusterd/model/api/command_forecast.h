// What the cluster would decide about a command (runtime/command_check.h).
#pragma once

#include <optional>
#include <string>

#include "clusterd/base/notice.h"
#include "clusterd/model/api/control.h"

namespace clusterd {

struct CommandForecast {
  ControlReply reply{};  // as that of check_command()
  // The other members apply only to a command that would be accepted.
  std::string target{};             // the node to which the VM would migrate
  bool follows = false;             // an earlier command moves the VM with its affinity group
  bool skipped_admission = false;   // the command may still be rejected because of the reserve
  std::optional<Notice> warning{};  // of admission control
};

}  // namespace clusterd
