// How cloud-init reads the user data and the network configuration of a guest.
#pragma once

#include <string>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/config/hardware.h"

namespace clusterd::config {

// Returns `text` without a byte order mark and, unless the guest is Windows, with LF as line end.
[[nodiscard]] std::string clean_guest_text(std::string text, const VmHardware& hardware = {});

// The next two functions return why cloud-init would ignore the data, or a part of it.
// Precondition: `hardware` has its `uuid` and `cloud_init`.
[[nodiscard]] std::vector<Notice> check_user_data(const VmHardware& hardware);
[[nodiscard]] std::vector<Notice> check_network_config(const VmHardware& hardware);

// Returns the keys of the user data that give a guest its name or its SSH host keys.
[[nodiscard]] std::vector<std::string> identity_keys(const std::string& user_data);

// Returns whether a network configuration is valid, and certainly has no IP or MAC address of the
// guest, so that several guests can use it.
[[nodiscard]] bool is_shareable_network_config(const std::string& text);

// Returns whether `text` is recognizably YAML for cloud-init.
[[nodiscard]] bool is_cloud_init_yaml(const std::string& text);

}  // namespace clusterd::config
