#include "fencing/census/process_list.h"

#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <string>
#include <string_view>
#include <system_error>

#include "clusterd/base/result.h"
#include "clusterd/os/file.h"

namespace clusterd::census {
namespace {

bool is_emulator(std::string_view name) {
  // libvirt's `set_process_name` gives a process the name "qemu:DOMAIN".
  return name.starts_with("qemu-system") || name.starts_with("qemu:") || name == "qemu-kvm" ||
         name == "kvm";
}

}  // namespace

// Reads no command line, because that blocks while the process waits for a lost storage.
Result<Processes> list_processes(const std::string& proc) {
  constexpr unsigned kKernelThread = 0x00200000;  // PF_KTHREAD
  const auto names = list_directory(proc);
  if (!names) return names.error();
  Processes found;
  for (const std::string& pid : names.value()) {
    if (pid.front() < '0' || pid.front() > '9') continue;
    const std::filesystem::path folder = std::filesystem::path(proc) / pid;
    std::string text;  // "4036 (NAME) S 1 ..."; procfs reports no size, which read_file() needs
    std::getline(std::ifstream(folder / "stat"), text, '\0');
    const bool is_unreachable = text.empty() && ::access(folder.c_str(), F_OK) != 0;
    if (is_unreachable && errno == ENOENT) continue;  // it has ended
    const std::size_t begin = text.find('(') + 1;
    const std::size_t end = text.rfind(')');
    std::istringstream fields(text.substr(end + 1));
    char state = 0;
    long long skipped = 0;
    unsigned flags = 0;
    if (!(fields >> state >> skipped >> skipped >> skipped >> skipped >> skipped >> flags)) {
      return Error{"cannot read the state of the process " + pid};
    }
    if ((flags & kKernelThread) != 0) continue;
    const std::string name = text.substr(begin, end - begin);
    found.names.emplace(pid, name);
    if (state == 'Z') continue;
    found.all.insert(pid);
    if (is_emulator(name)) found.qemu.insert(pid);
  }
  // A drop-in could hide QEMU. ProtectProc= then hides init too, and PrivatePIDs= makes this
  // process the first one.
  std::error_code no_link;
  if (!found.all.contains("1") || std::filesystem::read_symlink(proc + "/self", no_link) == "1") {
    return Error{"the other processes of the host are hidden in " + proc};
  }
  return found;
}

}  // namespace clusterd::census
