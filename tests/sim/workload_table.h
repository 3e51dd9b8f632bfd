// The list of all workloads of random runs. Every run goes through the whole list, with one site or
// two, and the seed decides which workloads take part.
#pragma once

#include <cstdint>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "tests/sim/actor.h"
#include "tests/sim/run.h"
#include "tests/sim/site_pair.h"

namespace clusterd::sim {

// One site while its options are drawn.
struct SiteDraft {
  const RunOptions& run;
  SimOptions sim;
  Prng prng;  // a new workload uses a generator of its own, so that other seeds keep their meaning
  bool is_recovery = false;       // it declares no VMs, and receives those of the home site
  SiteDraft* recovery = nullptr;  // set at the home site of two
};

// One site during a run.
struct SiteRun {
  SimCluster& cluster;
  SimSitePair* sites;  // nullptr with one site
  Faults faults;
  Prng prng{cluster.options().seed ^ 0x5eedULL};
  std::uint64_t fault_seed = prng.next();
  std::uint64_t command_seed = prng.next();
  std::string fault_kinds{};          // those that the site has drawn
  std::set<std::string> scheduled{};  // the names of its schedule entries
};

struct WorkloadKind {
  const char* name;
  // Decides whether the site has the workload, and changes its options. May be null.
  void (*draw)(SiteDraft&);
  // Returns the actor for a bootstrapped site. The function and its result may be null.
  std::unique_ptr<Actor> (*start)(SiteRun&);
  // Returns whether the workload has taken effect at the site, after the run.
  bool (*was_active)(SiteRun&);
};

[[nodiscard]] std::span<const WorkloadKind> workload_kinds();

// Returns the options of the run's one or two sites, those of the home site first.
[[nodiscard]] std::vector<SimOptions> draw_sites(const RunOptions& run);

}  // namespace clusterd::sim
