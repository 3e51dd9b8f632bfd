// Simulates the Mirrors port of one daemon. Its requests and events are delayed, and end with it.
#pragma once

#include <functional>
#include <memory>

#include "clusterd/model/event.h"
#include "clusterd/ports/mirrors.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

// Returns the port for a daemon that is starting. It must not outlive SimEnv::mirrors.
[[nodiscard]] std::shared_ptr<Mirrors> make_mirror_port(SimEnv& env, SimHost& host,
                                                        std::function<void(Event)> post);

}  // namespace clusterd::sim
