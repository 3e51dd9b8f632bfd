// GuestExec: runs a command in a guest with guest-exec, and polls guest-exec-status with
// exponential backoff until it exits. It is used only on the reactor's thread.
//
// At most one command per key (a VM and a check or repair) runs in a guest. A command that timed
// out or was abandoned is still polled until it exits, which also frees its record in the agent,
// and the next command waits for that. The exception is a command whose PID was lost together with
// the agent's reply.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "resource-agents/libvirt/guest/guest_agent.h"
#include "resource-agents/probes/probe_result.h"
#include "resource-agents/probes/qga_protocol.h"
#include "resource-agents/probes/reactor.h"

namespace clusterd::probes {

struct ExecPauses {
  Duration first{50};
  Duration longest{1000};             // while a caller waits
  Duration longest_abandoned{60000};  // for an abandoned command
  int max_abandoned_polls = 40;       // polls until an abandoned command is forgotten
};

class GuestExec {
 public:
  using Key = std::pair<VmId, std::string>;
  using Done = std::function<void(ProbeResult)>;

  GuestExec(Reactor& reactor, GuestAgent& agent, ExecPauses pauses)
      : reactor_(reactor), agent_(agent), pauses_(pauses) {}
  GuestExec(const GuestExec&) = delete;
  GuestExec& operator=(const GuestExec&) = delete;

  // Calls `done` once, never from within run(). The call comes at the timeout at the latest, or
  // after the agent's reply if one is pending then. Precondition: no other caller waits for this
  // key.
  void run(const Key& key, std::vector<std::string> command, Duration timeout, Done done);
  // Cancels the call of `done`. The command keeps running in the guest.
  void abandon(const Key& key);

 private:
  struct Run {
    std::uint64_t number = 0;
    std::vector<std::string> command;
    std::optional<std::int64_t> pid;
    bool earlier = false;       // `pid` is an abandoned command, and `command` runs after it
    bool call_pending = false;  // an agent call is in progress
    bool overdue = false;       // the timeout expired during that call
    Done done;                  // empty if the command is abandoned
    Duration timeout{0};
    Time deadline;
    Reactor::Timer limit;
    Reactor::Timer next;
    Duration pause{0};
    int tries = 0;
  };

  void start(const Key& key, Run& run);
  void poll(const Key& key, Run& run);
  void poll_later(const Key& key, Run& run);
  void started(const Key& key, std::uint64_t number, const AgentReply<std::int64_t>& reply);
  void polled(const Key& key, std::uint64_t number, const AgentReply<ExecStatus>& reply);
  void poll_failed(const Key& key, Run& run, const AgentFailure& failure);
  void exited(const Key& key, Run& run, const ExecStatus& status);
  void on_limit(const Key& key);
  void expire(Run& run);
  void deliver(Run& run, ProbeResult result);
  void forget(const Key& key);
  Run* find(const Key& key, std::uint64_t number);
  [[nodiscard]] Duration call_timeout(const Run& run) const;

  Reactor& reactor_;
  GuestAgent& agent_;
  const ExecPauses pauses_;
  std::uint64_t next_ = 1;
  std::map<Key, Run> runs_;
};

}  // namespace clusterd::probes
