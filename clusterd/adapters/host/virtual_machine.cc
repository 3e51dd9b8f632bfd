#include "clusterd/adapters/host/virtual_machine.h"

#include <filesystem>
#include <fstream>
#include <string>
#include <system_error>

namespace clusterd::host {

bool is_virtual_machine() {
  std::error_code problem;
  if (std::filesystem::exists("/proc/device-tree/hypervisor", problem)) return true;
  std::ifstream cpus("/proc/cpuinfo");
  for (std::string line; std::getline(cpus, line);) {
    if (line.starts_with("flags")) return (line + " ").find(" hypervisor ") != std::string::npos;
  }
  return false;
}

}  // namespace clusterd::host
