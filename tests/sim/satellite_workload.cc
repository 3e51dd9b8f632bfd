#include "tests/sim/satellite_workload.h"

#include <utility>

namespace clusterd::sim {
namespace {

NodeId draw_node(Prng& prng, std::uint32_t first, std::uint32_t last) {
  return NodeId(static_cast<std::uint32_t>(prng.between(first, last)));
}

NodeId draw_satellite(Prng& prng, const SimOptions& options) {
  return draw_node(prng, options.voters() + 1, options.nodes);
}

}  // namespace

void SatelliteWorkload::plan(Schedule& schedule, SimTime begin, SimTime end) {
  using Inject = void (SatelliteWorkload::*)(Prng&);
  static constexpr std::pair<const char*, Inject> kFaults[] = {
      {"block_pair", &SatelliteWorkload::block_pair},
      {"delay_frames", &SatelliteWorkload::delay_frames},
      {"reset_links", &SatelliteWorkload::reset_links},
      {"stall_host", &SatelliteWorkload::stall_host}};
  Prng prng(cluster_.options().seed ^ 0x6c696e6b);
  for (const auto& [name, inject] : kFaults) {
    const SimTime mean = std::chrono::seconds(prng.between(4, 120));
    if (prng.chance(400)) continue;
    for (SimTime at = begin; (at += between(prng, SimTime(0), 2 * mean)) < end;) {
      schedule.add(at, name, prng.next(), [this, act = inject](Prng& own) {
        if (!quiet_) (this->*act)(own);
      });
    }
  }
}

void SatelliteWorkload::quiet() {
  quiet_ = true;
  cluster_.links().repair();
}

void SatelliteWorkload::later(Prng& prng, SimTime longest, std::function<void()> undo) {
  cluster_.env().queue.after(between(prng, SimTime(0), longest), std::move(undo));
}

void SatelliteWorkload::block_pair(Prng& prng) {
  const NodeId satellite = draw_satellite(prng, cluster_.options());
  const NodeId voter = draw_node(prng, 1, cluster_.options().voters());
  cluster_.links().set_blocked(satellite, voter, true);
  later(prng, std::chrono::seconds(60),
        [this, satellite, voter] { cluster_.links().set_blocked(satellite, voter, false); });
}

void SatelliteWorkload::delay_frames(Prng& prng) {
  const NodeId node = draw_node(prng, 1, cluster_.options().nodes);
  const SimTime longest = std::chrono::milliseconds(prng.chance(700) ? 900 : 30000);
  cluster_.links().set_delay(node, between(prng, SimTime(0), longest));
  later(prng, std::chrono::seconds(30),
        [this, node] { cluster_.links().set_delay(node, SimTime(0)); });
}

void SatelliteWorkload::reset_links(Prng& prng) {
  cluster_.links().reset(draw_node(prng, 1, cluster_.options().nodes));
}

// The nemesis freezes hosts mostly for longer than it takes to lose them.
void SatelliteWorkload::stall_host(Prng& prng) {
  SimNode& node = cluster_.node(draw_satellite(prng, cluster_.options()));
  node.freeze();
  later(prng, std::chrono::seconds(5), [&node] { node.thaw(); });
}

}  // namespace clusterd::sim
