// The commands that change hosts over SSH.
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Command cluster_setup_command();
[[nodiscard]] Command set_secret_command();
[[nodiscard]] Command replace_key_command();
[[nodiscard]] Command replace_certificates_command();
[[nodiscard]] Command replace_password_command();
[[nodiscard]] Command node_add_command();
[[nodiscard]] Command node_remove_command();

}  // namespace clusterd::ctl
