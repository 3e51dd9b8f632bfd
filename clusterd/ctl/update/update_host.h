// Access to the hosts of an update: their records, their own clusterctl, and their locks.
#pragma once

#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/ctl/core/ssh.h"
#include "clusterd/ctl/setup/setup_plan.h"

namespace clusterd::ctl::update {

enum class UpdatePhase : std::uint8_t {
  pending,
  started,    // the node may be drained, and the command may have run
  updated,    // the command has succeeded
  returning,  // the node is no longer drained by the update
  done,
};

// Returns the name of the phase in records and in the JSON output.
[[nodiscard]] std::string phase_name(UpdatePhase phase);

// What the administrator has requested.
struct UpdateRequest {
  ClusterTime started;  // identifies the update, and exceeds that of all earlier ones
  std::set<std::string> nodes;
  std::string command;          // for sh; may be empty
  std::string reboot = "auto";  // or "always" or "never"
  bool force = false;
  Duration timeout{0};  // of each step
};

// The progress of one node, which its own host stores. The next release must be able to read it.
struct UpdateRecord {
  UpdateRequest request;
  std::string node;
  UpdatePhase phase = UpdatePhase::done;
  bool keep_drained = false;         // the operator had drained the node
  std::set<std::string> vms{};       // that the drain migrates, and that are to return
  std::set<std::string> faults{};    // known_faults() before the drain
  std::string boot_before_reboot{};  // the boot id in which a reboot was found to be necessary
};

struct HostState {
  UpdateRecord record;  // has no nodes if the host was never updated
  std::string boot;
  bool needs_reboot = false;
  bool command_runs = false;
  std::map<std::int64_t, int> exit_status;  // of the last command, by UpdateRequest::started
  std::string output;                       // the end of that command's output
};

struct UpdateHost {
  std::string name;
  std::optional<setup::Target>
      ssh;  // nullopt: this host, of which only `record` and `boot` are read
  bool is_this_host = false;
  UpdateRecord record{};
  std::optional<setup::Target> voter{};  // for a satellite, the voter that takes its commands
};

// Returns the host whose daemon takes the commands about `host`: itself, or a satellite's voter.
[[nodiscard]] UpdateHost command_host(const UpdateHost& host);

// With `wait`, returns when the command has ended, or after ten seconds. Fails if the host is
// unreachable or its record is unreadable.
[[nodiscard]] Result<HostState> read_host_state(const UpdateHost& host, bool wait = false);

// Stores host.record durably. After a failure, the host has either the old or the new record.
[[nodiscard]] Status save_record(const UpdateHost& host);

// Runs the host's clusterctl, and returns its last JSON document. Fails with the text of the
// notices if that is an unsuccessful result, or if there is none within `timeout`. A command
// that `migrates` VMs may take as long as they make progress.
[[nodiscard]] Result<Json> call_clusterctl(const UpdateHost& host,
                                           const std::vector<std::string>& arguments,
                                           Duration timeout = Duration(60'000),
                                           bool migrates = false);

// Locks hosts against other updates and against the commands of clusterd/ctl/setup. A lock ends
// with this object, or 20 seconds after this process has lost contact with the host.
class HostLeases {
 public:
  HostLeases();

  // Locks the host unless it is still locked. Fails if another command keeps its lock for longer
  // than an abandoned one lasts. Precondition: host.ssh is set.
  [[nodiscard]] Status acquire(const UpdateHost& host);
  // Returns the hosts whose locks are known to have ended.
  [[nodiscard]] std::set<std::string> lost();

 private:
  std::mutex mutex_;
  std::map<std::string, SshSession> sessions_;
  std::jthread renewer_;
};

}  // namespace clusterd::ctl::update
