// Simulates the census of a host whose daemon is down (R22), and the daemon's request for it.
#pragma once

#include <functional>
#include <memory>
#include <utility>

#include "clusterd/ports/censuses.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

class SimCensuses final : public Censuses {
 public:
  SimCensuses(SimEnv& env, SimHost& host, std::function<void(Event)> post)
      : env_(env), host_(host), post_(std::move(post)) {}

  void take(const TakeCensus& request) override;

 private:
  SimEnv& env_;
  SimHost& host_;
  // A reply that arrives after the end of this daemon finds it gone.
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  const std::function<void(Event)> post_;
};

}  // namespace clusterd::sim
