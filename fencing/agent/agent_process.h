// AgentProcess is a running fence agent: a ChildProcess that receives its options on standard
// input, and whose most recent output is retained.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/os/child_process.h"
#include "fencing/agent/agent_call.h"
#include "fencing/agent/redact.h"

namespace clusterd::agent {

class AgentProcess {
 public:
  using Ended = ChildProcess::Ended;

  explicit AgentProcess(ChildProcess process) : process_(std::move(process)) {}

  // Starts the agent. After an error, no program has run.
  [[nodiscard]] static Result<AgentProcess> spawn(const AgentCall& call,
                                                  const std::string& search_path);

  // See ChildProcess.
  [[nodiscard]] int exit_fd() const { return process_.exit_fd(); }
  [[nodiscard]] int output_fd() const { return process_.output_fd(); }
  void kill_all() { process_.kill_all(); }
  [[nodiscard]] Ended reap();

  void read_output();
  [[nodiscard]] const OutputTail& output() const { return tail_; }

 private:
  ChildProcess process_;
  OutputTail tail_;
};

}  // namespace clusterd::agent
