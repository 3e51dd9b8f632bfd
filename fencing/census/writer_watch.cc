#include "fencing/census/writer_watch.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <fstream>
#include <future>
#include <optional>
#include <string>

#include "clusterd/base/time.h"
#include "clusterd/base/uuid.h"
#include "clusterd/model/cluster/census.h"
#include "clusterd/model/ids.h"
#include "fencing/census/process_list.h"

namespace clusterd::census {
namespace {

// Returns the path of the process in the unified cgroup hierarchy with a final slash, or nullopt.
std::optional<std::string> cgroup_of(const std::string& process) {
  std::ifstream file(process + "/cgroup");
  for (std::string line; std::getline(file, line);) {
    if (line.starts_with("0::")) return line.substr(3) + "/";
  }
  return std::nullopt;
}

bool is_in_unit(const std::string& cgroup, const std::string& unit) {
  return cgroup.find("/" + unit + "/") != std::string::npos;
}

// A killed process stays in its cgroup until its system calls have returned.
bool has_daemon_ended(const std::string& proc) {
  const auto own = cgroup_of(proc + "/self");
  if (!own || !is_in_unit(*own, "clusterd-heartbeat.service")) return false;
  const auto processes = list_processes(proc);
  return processes && std::ranges::all_of(processes.value().names, [&](const auto& process) {
           const auto& [pid, name] = process;
           if (name == "clusterd") return false;  // it may have been started by hand
           const std::string folder = proc + "/" + pid;
           const auto cgroup = cgroup_of(folder);
           if (!cgroup) return ::access(folder.c_str(), F_OK) != 0 && errno == ENOENT;
           return !is_in_unit(*cgroup, "clusterd.service");
         });
}

bool is_machine(const std::string& id_file, const MachineId& machine) {
  std::string line;
  std::getline(std::ifstream(id_file), line);
  const auto id = Uuid::parse(line);
  return id && MachineId{*id} == machine;
}

}  // namespace

std::optional<ClusterTime> WriterWatch::ask(const DaemonOutage& outage) {
  if (!is_machine(host_.machine_id, outage.machine)) return std::nullopt;
  if (flush_.valid() && flush_.wait_for(Duration(0)) != std::future_status::ready) {
    return std::nullopt;
  }
  // A daemon that systemd has started since then has not joined, or the outage would have ended.
  if (flushed_for_ == outage.down_since) return flushed_for_;
  if (has_daemon_ended(host_.proc)) {
    flush_ = std::async(std::launch::async, host_.flush);
    flushed_for_ = outage.down_since;
  }
  return std::nullopt;
}

}  // namespace clusterd::census
