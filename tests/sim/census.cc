#include "tests/sim/census.h"

#include "tests/sim/renewer.h"
#include "tests/sim/site_replication.h"

namespace clusterd::sim {
namespace {

// The delays are fixed, so that a census draws no random number and shifts no other fault.
constexpr SimTime kCensusDelay = std::chrono::milliseconds(20);

Census census_of(const SimHost& host) {
  Census census;
  for (const auto& [vm, domain] : host.domains) {
    if (domain.state == DomainState::crashed) continue;
    ++census.guests;
    if (domain.state != DomainState::running) census.paused.insert(vm);
  }
  for (const auto& [vm, incoming] : host.incoming) {
    ++census.guests;
    census.paused.insert(vm);
  }
  census.guests += static_cast<std::uint32_t>(host.departed.size());
  census.powered_off.insert(host.guest_shutdowns.begin(), host.guest_shutdowns.end());
  return census;
}

}  // namespace

// A frozen host takes its census when it resumes, and a frozen requester receives an old one. The
// real client would drop such a reply, but the engine must not depend on that.
void SimCensuses::take(const TakeCensus& request) {
  SimHost& target = env_.world.host(request.node);
  const auto reply = [this, request, &target, alive = std::weak_ptr(alive_)] {
    if (alive.expired() || !env_.renewers.at(target.id)->is_running()) return;
    if (!env_.connected(host_.id, target.id)) return;
    Census found = census_of(target);
    if (request.outage && request.outage->machine == target.machine && env_.site != nullptr &&
        env_.site->replication(target.id).have_writers_ended()) {
      found.writers_ended = request.outage->down_since;
    }
    env_.on_host(host_, kCensusDelay, [this, request, alive, found] {
      if (!alive.expired()) post_(ReportCensus{request.node, request.asked, found});
    });
  };
  env_.on_host(target, kCensusDelay, reply);
}

}  // namespace clusterd::sim
