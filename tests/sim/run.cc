#include "tests/sim/run.h"

#include <algorithm>
#include <span>
#include <vector>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/placement/balance/balance.h"
#include "clusterd/model/cluster/watchdog_timing.h"
#include "clusterd/model/config/merge.h"
#include "tests/sim/backup_workload.h"
#include "tests/sim/cluster.h"
#include "tests/sim/condition_workload.h"
#include "tests/sim/devices.h"
#include "tests/sim/firmware.h"
#include "tests/sim/mirror_workload.h"
#include "tests/sim/nemesis.h"
#include "tests/sim/readiness.h"
#include "tests/sim/recovery_bound.h"
#include "tests/sim/rule_workload.h"
#include "tests/sim/site_workload.h"
#include "tests/sim/start_faults.h"
#include "tests/sim/workload.h"

namespace clusterd::sim {
namespace {

using std::chrono::minutes;
using std::chrono::seconds;

// Allows for what recovery_bound() excludes: booting hosts, forming a ring and operator actions.
constexpr SimTime kRecoveryAllowance = minutes(3);
// For both clusters to recover, an operation to be cancelled, and a plan to be reprotected.
constexpr SimTime kSitesBound = minutes(45);
constexpr SimTime kIdleTime = minutes(3);
constexpr SimTime kStatusInterval = seconds(20);  // between two checks of the VM status (L2)

// Draws anti-affinity groups, and gives hosts just enough memory for all VMs to fit in any start
// order. Some runs also use preemption or overcommit.
void draw_constraints(SimOptions& sim, Prng& prng) {
  const std::uint32_t largest = std::min<std::uint32_t>(sim.nodes, 4);
  const auto group = prng.chance(500) ? 1 : static_cast<std::uint32_t>(prng.between(1, largest));
  const std::uint32_t open = sim.nodes - group + 1;  // nodes without another one of the group
  std::uint32_t slots = (sim.vms + open - 1) / open;
  if (prng.chance(500)) slots = sim.vms;
  sim.node.size.total.memory = sim.vm_size.memory * slots;
  const bool preemption = prng.chance(300);
  if (prng.chance(200)) sim.degraded_memory = 1500;
  sim.adjust = [group, preemption](Declarations& all) {
    for (auto& [name, vm] : all.vms.edit_all()) {
      const auto number = [](const std::string& vm_name) { return std::stoul(vm_name.substr(2)); };
      vm.policy.preemptible = preemption && number(name) % 3 == 0;
      for (const auto& [other, theirs] : all.vms) {
        if (name == other || (number(name) - 1) / group != (number(other) - 1) / group) continue;
        if (group > 1) vm.policy.placement->anti_affinity.insert(other);
      }
    }
  };
}

// Draws one VM's host constraint. At least one node always satisfies it, because n1 has every
// capability and only n2 is exclusive.
void draw_host_rule(VmDeclaration& vm, std::uint32_t nodes, Prng& prng) {
  PlacementRules& placement = *vm.policy.placement;
  const auto any = [&] {
    return name_of(NodeId(static_cast<std::uint32_t>(prng.below(nodes) + 1)));
  };
  const std::uint64_t kind = prng.below(8);
  if (kind == 0) {
    vm.policy.requires_ = {"dmz"};
  } else if (kind == 1) {
    vm.domain.machine = "pc-q35-9.0";
  } else if (kind == 2) {
    vm.domain.cpu = {CpuMode::custom, "EPYC-Milan", "", true};
  } else if (kind == 3) {
    placement.avoid = {any()};
  } else if (kind == 4) {
    placement.allow = {any(), any()};
  }
  vm.domain.virt_type = "kvm";
}

// Draws hosts with different capabilities, and VMs that need them. Each host has room for all VMs.
void draw_host_rules(SimOptions& sim, Prng& prng) {
  sim.node.size.total.memory = sim.vm_size.memory * sim.vms;
  sim.facts = [](std::uint32_t number, HostFacts& facts) {
    facts.machines = {"pc-q35-7.2"};
    facts.cpu_models = {"EPYC"};
    if (number % 2 == 1) facts.machines.insert("pc-q35-9.0");
    if (number % 3 == 1) facts.cpu_models.insert("EPYC-Milan");
  };
  sim.adjust = [nodes = sim.nodes, drawn = prng.next()](Declarations& all) {
    Prng own(drawn);
    for (std::uint32_t number = 1; number <= nodes; ++number) {
      NodeDeclaration& node = all.nodes.at(name_of(NodeId(number)));
      if (number % 2 == 1) node.provides.insert("dmz");
      node.exclusive = number == 2 && nodes > 2;
    }
    for (auto& [name, vm] : all.vms.edit_all()) draw_host_rule(vm, nodes, own);
  };
}

// Gives some guests health checks, with a mix of repair, restart, relocation and alert policies.
void draw_health(Declarations& all, Prng prng) {
  for (auto& [name, vm] : all.vms.edit_all()) {
    const std::uint64_t kind = prng.below(8);
    const bool slow = prng.chance(500);
    if (kind < 2) continue;
    HealthPolicy& health = vm.policy.health.emplace();
    health.boot_grace = Duration(60000);
    if (kind != 3) health.guest_agent.emplace().required = kind == 4;
    if (kind > 2) {
      Probe& probe = health.probes.emplace_back();
      probe.name = "app";
      probe.port = 80;
      probe.kind = kind == 5 ? ProbeKind::exec : ProbeKind::tcp;
      if (kind == 5) probe.command = {"/bin/check"};
      probe.interval = Duration(slow ? 10000 : 3000);
      probe.required = kind == 6;
    }
    if (kind == 6) health.repair = {"/sbin/repair"};
    if (kind == 7) health.on_unhealthy = slow ? OnUnhealthy::relocate : OnUnhealthy::alert;
  }
}

// Draws a lease that is longer than any ring change. Some nodes get no fence device.
void draw_watchdogs(SimOptions& sim, Prng& prng) {
  const Duration ring = std::chrono::ceil<Duration>(2 * sim.network.token) + Duration(200);
  sim.lease = shortest_lease(ring) + Duration(prng.between(0, 10000));
  const std::uint64_t unfenced = prng.next();
  sim.adjust = [before = std::move(sim.adjust), unfenced](Declarations& all) {
    if (before) before(all);
    std::uint64_t left = unfenced;
    for (auto& [name, node] : all.nodes) {
      if (unfenced % 2 == 0 || left % 3 == 0) node.fencing.clear();
      left /= 3;
    }
  };
}

// Adds storage that all hosts share and half of the VMs require.
void draw_storage(SimOptions& sim) {
  sim.storage = "san";
  sim.adjust = [before = std::move(sim.adjust)](Declarations& all) {
    if (before) before(all);
    bool needs = false;
    for (auto& [name, vm] : all.vms.edit_all()) {
      needs = !needs;
      if (!needs) continue;
      if (!vm.policy.requires_) vm.policy.requires_.emplace();
      vm.policy.requires_->insert("san");
    }
  };
}

SimOptions draw(const RunOptions& options) {
  Prng prng(options.seed * 0x9e3779b97f4a7c15ULL + 1);
  SimOptions sim;
  sim.seed = options.seed;
  // Mirrors are meant for small clusters.
  const bool is_small = draws_mirrors(options.seed) && options.seed % 4 != 0;
  const auto nodes = static_cast<std::uint32_t>(prng.between(2, is_small ? 3 : 9));
  const auto vms = static_cast<std::uint32_t>(prng.between(1, is_small ? 5 : 20));
  sim.nodes = options.nodes != 0 ? options.nodes : nodes;
  sim.vms = options.vms != 0 ? options.vms : vms;
  sim.backups = prng.chance(700) ? 1 : 0;
  sim.outlets = prng.chance(400);
  sim.network.device_votes = sim.nodes % 2 == 0 && prng.chance(300) ? 1 : 0;
  sim.network.two_node = sim.nodes == 2 && sim.network.device_votes == 0;
  sim.network.wait_for_all = prng.chance(300) || sim.network.two_node;
  sim.network.token = SimTime(prng.between(300000, 3000000));
  if (prng.chance(300)) {
    draw_host_rules(sim, prng);
  } else {
    draw_constraints(sim, prng);
  }
  // Half of the clusters reject changes that would break the reserve.
  sim.admission = prng.chance(500) ? Admission::enforce : Admission::warn;
  sim.warns_if_rejected = true;
  sim.network.reports_links = prng.chance(600);
  if (prng.chance(700)) sim.node.startup = SimTime(prng.between(1000, 50000));
  const std::uint64_t guests = prng.next();
  if (prng.chance(600)) {
    sim.adjust = [before = std::move(sim.adjust), guests](Declarations& all) {
      if (before) before(all);
      draw_health(all, Prng(guests));
    };
  }
  // A third of the VMs are relocated after an I/O error.
  sim.adjust = [before = std::move(sim.adjust), guests](Declarations& all) {
    if (before) before(all);
    std::uint64_t left = guests;
    for (auto& [name, vm] : all.vms.edit_all()) {
      if (left % 3 == 0) vm.policy.on_io_error = OnIoError::relocate;
      left /= 3;
    }
  };
  if (sim.nodes > 2 && prng.chance(500)) draw_watchdogs(sim, prng);
  if (prng.chance(400)) draw_storage(sim);
  if (prng.chance(300)) sim.daemon_grace = Duration(prng.between(20000, 120000));
  // With min_healthy above 50 %, fencing may be blocked although the cluster has quorum.
  if (prng.chance(200)) {
    sim.adjust = [before = std::move(sim.adjust),
                  percent = static_cast<std::uint32_t>(prng.between(55, 90))](Declarations& all) {
      if (before) before(all);
      all.cluster->min_healthy_percent = percent;
    };
  }
  const bool mixed = prng.chance(300);
  for (std::uint32_t number = 1; mixed && number <= sim.nodes; ++number) {
    if (prng.chance(500)) sim.old.insert(number);
  }
  // A separate generator leaves the other draws unchanged. No cooldown ends within the run.
  Prng balance(options.seed ^ 0x62616c616e6365);
  if (balance.chance(250)) {
    sim.balance = std::chrono::ceil<Duration>(std::max<SimTime>(minutes(1), options.duration / 10));
    sim.node.measures_load = balance.chance(800);
  }
  // A quorum device with the lms algorithm, which lets the last node continue alone.
  Prng qdevice(options.seed ^ 0x61726269746572);
  if (sim.nodes > 2 && qdevice.chance(200)) {
    sim.network.device_votes = sim.nodes - 1;
    sim.network.wait_for_all = true;
  }
  draw_resources(sim, options.seed ^ 0x6f6366);
  draw_firmware(sim, options.seed ^ 0x75656669);
  draw_needs(sim);
  draw_conditions(sim);
  draw_devices(sim, options.seed ^ 0x766461);
  draw_backups(sim, options.seed ^ 0x7661756c74);
  draw_racks(sim, options.seed ^ 0x7261636b);
  if (draws_mirrors(options.seed)) draw_mirrors(sim);
  sim.trace_lines = options.trace_lines;
  sim.echo = options.echo;
  sim.node.record = options.record;
  return sim;
}

// Runs the cluster, and regularly checks that every pending VM has a reason (L2).
void run_with_faults(SimCluster& cluster, SimTime span) {
  const SimTime end = cluster.now() + span;
  while (!cluster.violated() && cluster.now() < end) {
    cluster.run_for(std::min(kStatusInterval, end - cluster.now()));
    if (!cluster.violated()) cluster.read_reports();
  }
}

bool converges(SimCluster& cluster, Workload& workload, BackupWorkload& backups,
               RuleWorkload& rules, MirrorWorkload& mirrors, RunResult& result) {
  const SimTime begin = cluster.now();
  const Duration bound = recovery_bound(merge(Configuration{}, cluster.declarations()));
  result.bound = SimTime(bound) + kRecoveryAllowance;
  while (!cluster.violated() && cluster.now() < begin + result.bound) {
    const bool withdrawn = rules.withdraw();
    const bool settled = cluster.settle(seconds(30)) && withdrawn;
    result.recovery = std::max(result.recovery, cluster.now() - begin);
    // A disarmed cluster may be settled, but it repairs nothing until an operator arms it (R28).
    const bool disarmed = settled && !cluster.authority()->state().is_armed();
    if (settled && !disarmed) return true;
    cluster.read_reports();
    workload.unblock();
    backups.unblock();
    mirrors.unblock();
    accept_shared_storage(cluster);
    cluster.run_for(seconds(5));  // settle() could return before these commands arrive
  }
  return cluster.unsettled().empty();
}

// Requires automatic balancing to come to rest under a constant load.
void finish_balancing(SimCluster& cluster) {
  const SimOptions& options = cluster.options();
  const SimTime soon = kIdleTime + minutes(1);
  const SimTime limit = SimTime(options.balance.value_or(Duration(0))) * 3 + minutes(options.vms);
  const SimTime end = cluster.now() + soon + limit;
  // The samples show the effect of a migration only after two readings of the counters.
  const SimTime measured = options.balance ? SimTime(kLoadInterval) * 2 + seconds(10) : SimTime(0);
  for (SimTime resting = cluster.now() + measured; !cluster.violated();) {
    if (cluster.balances(soon)) {
      if (cluster.now() >= end) return cluster.checkers().fail("L1", "balancing does not end");
      resting = cluster.now() + measured;
    }
    if (cluster.now() >= resting) break;
    cluster.run_for(seconds(10));
  }
  if (!cluster.violated()) check_balancing_rests(cluster, next_balance_migration);
}

void check_idle(SimCluster& cluster) {
  const Activity before = cluster.checkers().activity();
  cluster.run_for(kIdleTime);
  const Activity after = cluster.checkers().activity();
  if (!(before == after)) {
    cluster.checkers().fail(
        "L3", "activity without faults: before " + before.str() + "; after " + after.str());
  }
  if (const std::string subject = cluster.unanswered(); !subject.empty()) {
    cluster.checkers().fail("L2", subject + " never received a reply");
  }
}

void run_phases(SimCluster& cluster, const RunOptions& options, RunResult& result) {
  if (const std::string problem = cluster.bootstrap(); !problem.empty()) {
    if (!cluster.violated()) cluster.checkers().fail("L1", "bootstrap: " + problem);
    return;
  }
  Prng seeds(options.seed ^ 0x5eedULL);
  Nemesis nemesis(cluster, seeds.next(), options.faults == Faults::every);
  Workload workload(cluster, seeds.next());
  BackupWorkload backups(cluster, options.seed ^ 0x726573746963);
  RuleWorkload rules(cluster, options.seed ^ 0x72756c6573);
  ConditionWorkload conditions(cluster);
  MirrorWorkload mirrors(cluster);
  // With all drawn faults, a mirror rarely has two current copies.
  if (draws_mirrors(options.seed) && options.faults == Faults::drawn && seeds.chance(600)) {
    nemesis.limit(seeds, 200);
  }
  Schedule schedule;
  const SimTime begin = cluster.now();
  const SimTime end = begin + options.duration;
  if (options.faults != Faults::none) {
    result.faults = nemesis.kinds();
    nemesis.plan(schedule, begin, end);
    workload.plan(schedule, begin, end);
    backups.plan(schedule, begin, end);
    rules.plan(schedule, begin, end);
    conditions.plan(schedule, begin, end);
    mirrors.plan(schedule, begin, end);
    schedule.start(cluster.env(), options.only);
  }
  run_with_faults(cluster, options.duration);
  result.entries = schedule.before(cluster.now());
  if (options.faults != Faults::none) {
    nemesis.quiet();
    workload.quiet();
    backups.quiet();
    rules.quiet();
    conditions.quiet();
    mirrors.quiet();
    // Converge twice. The second round follows a single daemon crash, so that no later view change
    // can hide the effects of that crash.
    for (const bool again : {false, true}) {
      if (again) nemesis.crash_daemons(seeds);
      if (!converges(cluster, workload, backups, rules, mirrors, result)) {
        if (!cluster.violated()) cluster.checkers().fail("L1", cluster.unsettled());
        return;
      }
    }
    mirrors.check_verification();
    conditions.await_end();
    check_start_retries(cluster, seeds);
    check_readiness(cluster, seeds);
    backups.check_backups();
    // Let operations finish that were in progress when the last VM started.
    cluster.run_for(minutes(1));
    rules.check_changes();
    finish_repairs(cluster);
    conditions.check_evacuations();
  }
  finish_balancing(cluster);
  check_idle(cluster);
}

// ---- two sites ---------------------------------------------------------------------------------

// Draws a small cluster, in which every host has room for all VMs.
SimOptions draw_site(const RunOptions& options, Prng& prng, std::uint32_t vms) {
  SimOptions sim;
  sim.seed = prng.next();
  const auto nodes = static_cast<std::uint32_t>(prng.between(1, 4));
  sim.nodes = options.nodes != 0 ? options.nodes : nodes;
  sim.vms = vms;
  sim.backups = 0;
  sim.node.size.total.memory = sim.vm_size.memory * vms;
  sim.admission = Admission::warn;
  sim.network.two_node = sim.nodes == 2;
  sim.network.wait_for_all = prng.chance(300) || sim.network.two_node;
  sim.network.token = SimTime(prng.between(300000, 3000000));
  if (prng.chance(500)) {
    sim.adjust = [guests = prng.next()](Declarations& all) { draw_health(all, Prng(guests)); };
  }
  if (sim.nodes > 2 && prng.chance(400)) draw_watchdogs(sim, prng);
  sim.trace_lines = options.trace_lines;
  sim.echo = options.echo;
  sim.node.record = options.record;
  return sim;
}

// The faults and commands within one of two sites. Most runs have few, so that operations get far.
struct SiteRun {
  SiteRun(SimCluster& site, Prng& prng, bool every_kind)
      : cluster(site),
        nemesis(site, prng.next(), every_kind),
        workload(site, prng.next()),
        backups(site, prng.next()) {
    static constexpr std::uint32_t kShares[] = {0, 100, 250, 600};
    const std::uint32_t share = kShares[prng.below(std::size(kShares))];
    nemesis.limit_to_site(prng, every_kind ? 1000 : share);
    has_commands = prng.chance(500);
  }
  SimCluster& cluster;
  Nemesis nemesis;
  Workload workload;
  BackupWorkload backups;
  MirrorWorkload mirrors{cluster};
  bool has_commands = false;
};

// Gives a node without VMs an outdated copy of the storage, until the faults end.
void outdate_spare_node(SimCluster& cluster) {
  const std::uint32_t last = cluster.options().nodes;
  if (cluster.env().needs.empty() || !cluster.vms_of(last).empty()) return;
  cluster.node(last).checker().set_fault(NeedKind::writable_file, SimNeedFault::copy);
  cluster.run_for(seconds(10));
}

bool sites_converge(SimSitePair& sites, std::span<SiteRun> runs, SiteWorkload& workload) {
  SimCluster& home = sites.home().cluster();
  const SimTime end = home.now() + kSitesBound;
  // The operator's last round must find both sites working, and must leave them settled.
  for (int settled = 0; !home.violated() && settled < 2;) {
    if (home.now() >= end) home.checkers().fail("L1", sites.unsettled());
    for (SiteRun& run : runs) {
      run.cluster.read_reports();
      run.workload.unblock();
      run.backups.unblock();
      run.mirrors.unblock();
      accept_shared_storage(run.cluster);
    }
    workload.unblock();
    home.run_for(seconds(30));
    settled = sites.unsettled().empty() ? settled + 1 : 0;
  }
  return !home.violated();
}

void run_site_phases(SimSitePair& sites, const RunOptions& options, RunResult& result) {
  SimCluster& home = sites.home().cluster();
  if (const std::string problem = sites.bootstrap(); !problem.empty()) {
    return home.checkers().fail("L1", "bootstrap: " + problem);
  }
  Prng seeds(options.seed ^ 0x5eedULL);
  const bool every_kind = options.faults == Faults::every;
  SiteRun runs[] = {{home, seeds, every_kind}, {sites.recovery().cluster(), seeds, every_kind}};
  SiteWorkload workload(sites, seeds.next());
  if (options.faults != Faults::none) outdate_spare_node(home);
  Schedule schedule;
  const SimTime end = home.now() + options.duration;
  if (options.faults != Faults::none) {
    for (SiteRun& run : runs) {
      result.faults += run.cluster.options().name + ": " + run.nemesis.kinds() + "; ";
      run.nemesis.plan(schedule, home.now(), end);
      if (run.has_commands) run.workload.plan(schedule, home.now(), end);
      run.backups.plan(schedule, home.now(), end);
      run.mirrors.plan(schedule, home.now(), end);
    }
    workload.plan(schedule, home.now(), end);
    schedule.start(home.env(), options.only);
  }
  run_with_faults(home, options.duration);
  result.entries = schedule.before(home.now());
  for (SiteRun& run : runs) {
    run.nemesis.quiet();
    run.workload.quiet();
    run.backups.quiet();
    run.mirrors.quiet();
  }
  workload.quiet();
  // Late messages still arrive, and commands that are in progress still take effect.
  home.run_for(minutes(4));
  if (!sites_converge(sites, runs, workload)) return;
  for (SiteRun& run : runs) run.backups.check_backups();
  workload.check_switchovers();
  home.run_for(minutes(1));
  for (SiteRun& run : runs) check_idle(run.cluster);
}

// ---- the result --------------------------------------------------------------------------------

void collect_recordings(SimCluster& cluster, const std::string& prefix, RunResult& result) {
  if (!cluster.options().node.record) return;
  for (std::uint32_t number = 1; number <= cluster.options().nodes; ++number) {
    const std::string name = prefix + name_of(NodeId(number));
    result.recordings[name] = cluster.node(number).recording().segments();
  }
}

void collect_result(SimCluster& cluster, RunResult& result) {
  result.violation = cluster.checkers().violation();
  result.liveness = result.violation && result.violation->rule.starts_with("L");
  result.simulated = cluster.now();
  result.steps = cluster.env().queue.executed();
  Hasher hasher;
  write(hasher, cluster.env().queue.fingerprint());
  write(hasher, cluster.env().prng.next());
  write(hasher, cluster.checkers().activity().str());
  result.fingerprint = hasher.digest().value;
  result.trace = cluster.trace();
  if (result.violation) result.situation = cluster.describe();
  collect_recordings(cluster, "", result);
}

RunResult run_two_sites(const RunOptions& options) {
  Prng prng(options.seed ^ 0x7369746573);
  const auto drawn_vms = static_cast<std::uint32_t>(prng.between(1, 5));
  const std::uint32_t vms = options.vms != 0 ? options.vms : drawn_vms;
  SimOptions home_options = draw_site(options, prng, vms);
  draw_plans(home_options, prng.next());
  SimOptions recovery_options = draw_site(options, prng, vms);
  const std::uint64_t backups = prng.next();
  for (SimOptions* site : {&home_options, &recovery_options}) draw_backups(*site, backups, 600);
  draw_mappings(home_options, recovery_options, backups + 2);
  if (home_options.nodes > 1 && prng.chance(400)) {
    home_options.backups = 1;
    home_options.adjust = [before = std::move(home_options.adjust)](Declarations& all) {
      before(all);
      for (auto& [name, vm] : all.vms.edit_all()) add_need(vm, NeedKind::writable_file);
    };
  }
  // The node that receives a plan needs a copy of all its mirrors.
  if (draws_mirrors(options.seed) && home_options.nodes == 2) draw_mirrors(home_options);
  make_home_site(home_options);
  SimCluster home(std::move(home_options));
  SimSitePair sites(home, std::move(recovery_options));
  if (prng.chance(250)) sites.renew_certificates_after(seconds(prng.between(60, 500)));
  RunResult result;
  run_site_phases(sites, options, result);
  collect_result(home, result);
  collect_recordings(sites.recovery().cluster(), sites.recovery().name() + "-", result);
  if (result.violation) result.situation += sites.describe();
  return result;
}

}  // namespace

RunResult run_seed(const RunOptions& options) {
  const bool is_sized = options.nodes != 0 || options.vms != 0;
  if (options.sites == 2 || (options.sites == 0 && !is_sized && options.seed % 7 == 6)) {
    return run_two_sites(options);
  }
  SimCluster cluster(draw(options));
  RunResult result;
  run_phases(cluster, options, result);
  collect_result(cluster, result);
  return result;
}

RunOptions shrink(RunOptions run, const RunResult& result) {
  const std::string rule = result.violation->rule;
  std::vector<std::uint32_t> kept;
  for (std::uint32_t number = 1; number <= result.entries; ++number) {
    if (!run.only || run.only->count(number) != 0) kept.push_back(number);
  }
  const auto still = [&](const std::vector<std::uint32_t>& entries) {
    run.only.emplace(entries.begin(), entries.end());
    const RunResult tried = run_seed(run);
    return tried.violation && tried.violation->rule == rule;
  };
  bool smaller = true;
  for (std::size_t chunk = (kept.size() + 1) / 2; chunk >= 1 && !kept.empty();) {
    smaller = false;
    for (std::size_t at = 0; at < kept.size();) {
      std::vector<std::uint32_t> without = kept;
      const auto from = without.begin() + static_cast<std::ptrdiff_t>(at);
      without.erase(from, from + static_cast<std::ptrdiff_t>(std::min(chunk, kept.size() - at)));
      if (still(without)) {
        kept = std::move(without);
        smaller = true;
      } else {
        at += chunk;
      }
    }
    if (chunk > 1) {
      chunk = (chunk + 1) / 2;
    } else if (!smaller) {
      break;
    }
  }
  run.only.emplace(kept.begin(), kept.end());
  return run;
}

}  // namespace clusterd::sim
