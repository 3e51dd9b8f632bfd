// Carries a census from clusterd-heartbeat on one node to the daemon of another (R22), through a
// Corosync process group of its own. A node without its daemon is still in the ring, so this needs
// no further port or key. Each request has a random number, which the reply must repeat.
#pragma once

#include <functional>
#include <string>

#include "clusterd/os/worker.h"
#include "clusterd/ports/censuses.h"

namespace clusterd::census {

// Replies to the requests for this node, and connects again whenever Corosync restarts. It blocks
// for good, so it needs a thread of its own.
[[noreturn]] void serve_censuses();

// The daemon's side. Main loop only.
class CensusClient final : public Censuses {
 public:
  // Both are called on the main loop.
  struct Hooks {
    std::function<void(ReportCensus)> post;
    std::function<void(const std::string&)> warn;  // is not called twice in a row with one text
  };

  CensusClient(Loop& loop, Hooks hooks) : hooks_(std::move(hooks)), worker_(loop) {}

  void take(const TakeCensus& request) override;

 private:
  const Hooks hooks_;
  bool is_waiting_ = false;
  std::string problem_;  // of the last request
  Worker worker_;
};

}  // namespace clusterd::census
