#include "clusterd/model/config/fence_exposure.h"

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/notice.h"
#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/fence_option.h"
#include "clusterd/model/config/fence_target.h"
#include "clusterd/notices/fence_exposure.h"

namespace clusterd {
namespace {

// Returns whether the option makes the agent run something else in place of /usr/bin/PROGRAM.
bool replaces_program(const std::string& option, const std::string& value,
                      const std::string& program) {
  return option == program + "_path" && value != "/usr/bin/" + program;
}

}  // namespace

std::string kg_file_of(const FenceDevice& device) {
  if (bmc_protocol(device.agent) != BmcProtocol::ipmi) return {};
  for (const auto& [name, path] : device.secrets) {
    if (canonical_option_name(name) == "hexadecimal_kg") return path;
  }
  return {};
}

KgInput kg_input_of(std::string_view key) {
  while (key.ends_with("00")) key.remove_suffix(2);  // ipmitool pads it again
  KgInput input = KgInput::any;
  for (std::size_t at = 0; at < key.size(); at += 2) {
    const std::string_view byte = key.substr(at, 2);
    if (byte == "00") return KgInput::none;
    if (byte == "0a" || byte == "0A") input = KgInput::environment;
  }
  return input;
}

std::optional<Notice> exposed_secret(const FenceDevice& device, KgInput key) {
  if (device.agent == "fence_vmware") return notice::exposed_by_vmware();
  if (key == KgInput::none) return notice::exposed_kg_zero();
  for (const auto& [name, value] : device.options) {
    const std::string option = canonical_option_name(name);
    for (const char* program : {"snmpget", "snmpset", "snmpwalk"}) {
      if (replaces_program(option, value, program)) return notice::exposed_by_snmp_wrapper(name);
    }
    const bool uses_sudo = option == "use_sudo" || option == "sudo";  // even with the value 0
    if (key == KgInput::environment && (uses_sudo || replaces_program(option, value, "ipmitool"))) {
      return notice::exposed_kg_line_feed(name);
    }
  }
  return std::nullopt;
}

}  // namespace clusterd
