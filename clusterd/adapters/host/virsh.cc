#include "clusterd/adapters/host/virsh.h"

#include <fmt/core.h>

#include <sstream>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/os/tool.h"

namespace clusterd::host {

Result<std::string> run_virsh(const std::string& uri, std::vector<std::string> words,
                              Duration timeout) {
  const std::string verb = words.front();
  words.insert(words.begin(), {"virsh", "--connect", uri});
  const auto virsh = run_tool(std::move(words), timeout, ToolStderr::captured);
  if (!virsh) return virsh.error();
  if (virsh.value().succeeded) return virsh.value().output;
  const std::string last = last_lines(virsh.value().output, 300);
  const std::string prefix = "error: ";  // the last such line has the cause
  const std::size_t cause = last.rfind(prefix);
  if (cause != std::string::npos) return Error{last.substr(cause + prefix.size())};
  return Error{fmt::format("`virsh --connect \"{}\" {}` failed", uri, verb)};
}

Result<std::set<std::string>> block_pools(const std::string& uri) {
  const auto listed =
      run_virsh(uri, {"pool-list", "--all", "--name", "--type",
                      "logical,disk,iscsi,iscsi-direct,scsi,mpath,rbd,gluster,zfs"});
  if (!listed) return listed.error();
  std::set<std::string> names;
  std::istringstream lines(listed.value());
  for (std::string line; std::getline(lines, line);) {
    line.erase(line.find_last_not_of(' ') + 1);  // virsh pads the names
    if (!line.empty()) names.insert(std::move(line));
  }
  return names;
}

}  // namespace clusterd::host
