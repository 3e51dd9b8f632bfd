#include "clusterd/adapters/host/pacemaker.h"

#include <filesystem>
#include <fstream>
#include <system_error>

namespace clusterd::host {
namespace {

// Format: /proc/pid/status in proc(5). Any user can give a process Pacemaker's name.
bool is_live_root_process(const std::filesystem::path& process) {
  std::ifstream status(process / "status");
  bool is_root = false;
  for (std::string line; std::getline(status, line);) {
    const bool in_container = line.starts_with("NSpid:") && line.find('\t') != line.rfind('\t');
    if (in_container || line.starts_with("State:\tZ")) return false;
    is_root = is_root || line.starts_with("Uid:\t0\t");
  }
  return is_root;
}

}  // namespace

bool is_pacemaker_running(const std::string& root) {
  std::error_code failed;
  for (std::filesystem::directory_iterator entry(root + "/proc", failed), end; entry != end;
       entry.increment(failed)) {
    std::string name;
    std::ifstream(entry->path() / "comm") >> name;
    // The executor starts the resources, and continues if pacemakerd is killed.
    if (name != "pacemakerd" && name != "pacemaker-execd") continue;
    if (is_live_root_process(entry->path())) return true;
  }
  return false;
}

}  // namespace clusterd::host
