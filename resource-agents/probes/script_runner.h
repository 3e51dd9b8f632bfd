// ScriptRunner: runs the scripts of `script` probes on this node, concurrently. It is used only on
// the reactor's thread. The caller enforces timeouts with kill().
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/os/child_process.h"
#include "resource-agents/probes/probe_result.h"
#include "resource-agents/probes/reactor.h"

namespace clusterd::probes {

class ScriptRunner {
 public:
  using Id = std::uint64_t;
  using Done = std::function<void(ProbeResult)>;

  // While `limit` scripts are running, a further one is not started and is inconclusive.
  ScriptRunner(Reactor& reactor, std::size_t limit) : reactor_(reactor), limit_(limit) {}
  // Kills the running scripts, and waits up to one second for them.
  ~ScriptRunner();
  ScriptRunner(const ScriptRunner&) = delete;
  ScriptRunner& operator=(const ScriptRunner&) = delete;

  // Runs `command`, an absolute path and its arguments, without a shell. Calls `done` once, never
  // from within run(). The result is `unknown` if another user could have modified the script.
  Id run(std::vector<std::string> command, std::vector<std::string> environment, Done done);
  // Kills the script and its descendants, and cancels the call of `done`.
  void kill(Id id);
  // Returns true until the script exits. A killed script may be blocked in the kernel for long.
  [[nodiscard]] bool alive(Id id) const;

 private:
  struct Script {
    std::optional<ChildProcess> process;  // empty if the script was not started
    Done done;                            // empty after kill()
    std::string output;                   // only the end is kept
    std::vector<std::string> command = {};
  };

  void watch(Id id);
  void read(Id id);
  void ended(Id id);
  void finish(Id id, ProbeResult result);

  Reactor& reactor_;
  const std::size_t limit_;
  Id next_ = 1;
  std::map<Id, Script> scripts_;
};

}  // namespace clusterd::probes
