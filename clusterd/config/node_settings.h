// Node-local settings: /etc/clusterd/clusterd.yaml. Every key has a default, so that the file may
// be absent; what is there must be right.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <variant>

#include "clusterd/config/config_error.h"
#include "clusterd/model/web_access.h"

namespace clusterd {

struct NodeSettings {
  std::string libvirt_uri = "qemu:///system";
  std::string virt_type = "kvm";  // or qemu
  std::string metrics_listen = "127.0.0.1:9465";
  std::string state_dir = "/var/lib/clusterd";
  std::string run_dir = "/run/clusterd";
  std::string boot_id_file = "/proc/sys/kernel/random/boot_id";
  std::string machine_id_file = "/etc/machine-id";
  std::string watchdog_device;  // empty: none
  std::string notify;           // a program that is told of events; empty: none
  std::uint64_t recording_size = 64 * 1024 * 1024;  // bytes; 0: nothing is recorded
  std::uint64_t evidence_size = 256 * 1024 * 1024;  // bytes; 0: nothing is kept of guests
  std::string web_listen = "127.0.0.1:9466";  // of the web page; none: there is no page
  std::set<std::string> web_names;  // that browsers may call it by, beside addresses
  WebAccess web_access;  // of the page and of the metrics; by default everybody may read both
};

// All errors at once, in the order of the file.
[[nodiscard]] std::variant<NodeSettings, ConfigErrors> load_node_settings(const std::string& file);

}  // namespace clusterd
