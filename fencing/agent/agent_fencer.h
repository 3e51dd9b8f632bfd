// AgentFencer implements the Fencer port by running ClusterLabs fence agents on one worker thread.
// Operations on different nodes run concurrently, but calls to the same device never overlap.
#pragma once

#include <memory>
#include <string>

#include "clusterd/ports/fencer.h"
#include "clusterd/ports/sink.h"

namespace clusterd::agent {

struct AgentFencerOptions {
  // The PATH of the agents, in which they are also searched. See agent_search_path().
  std::string search_path;
  Duration pause{1000};  // between two attempts on the same device
};

class AgentFencer final : public Fencer {
 public:
  // One fence test runs at a time, and this many requests may wait for it. Waiting requests for the
  // same nodes share one run. A further request ends at once with `queue_full`.
  static constexpr std::size_t kMaxWaitingTests = 64;

  // `sink` must outlive this object.
  explicit AgentFencer(Sink<FencerEvent>& sink, AgentFencerOptions options = {});
  // Kills all running agents. Operations in progress post no result.
  ~AgentFencer() override;
  AgentFencer(const AgentFencer&) = delete;
  AgentFencer& operator=(const AgentFencer&) = delete;

  void operate(const DispatchPower& request) override;
  void cancel(OpId op) override;
  void test(const RunFenceTest& request) override;

 private:
  class Worker;
  std::unique_ptr<Worker> worker_;
};

}  // namespace clusterd::agent
