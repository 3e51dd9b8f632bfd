#include "tests/sim/operator_workload.h"

#include <utility>
#include <vector>

#include "clusterd/engine/admin/commands/authorize.h"
#include "tests/sim/snapshot_workload.h"

namespace clusterd::sim {
namespace {

// Sends the request through any node, if the role permits it.
void send_as_operator(SimCluster& cluster, Prng& prng, ControlRequest request) {
  const SimNode& via =
      cluster.node(static_cast<std::uint32_t>(prng.below(cluster.options().nodes) + 1));
  const Principal user{"operator", {RoleBinding{Role::operator_}}};
  if (via.responsive() && !authorize(via.state(), user, request)) {
    cluster.send(via.id(), std::move(request));
  }
}

std::string random_vm_name(const SimCluster& cluster, Prng& prng) {
  return name_of(vm_id(static_cast<std::uint32_t>(prng.below(cluster.options().vms) + 1)));
}

void set_site_power(SimCluster& cluster, bool on) {
  for (std::uint32_t number = 1; number <= cluster.options().nodes; ++number) {
    on ? cluster.power_back(number) : cluster.pull_cord(number);
  }
}

}  // namespace

OperatorWorkload::OperatorWorkload(SimSitePair& sites, SimCluster& cluster)
    : sites_(sites), cluster_(cluster), prng_(cluster.options().seed ^ 0x6f70657261746f72) {}

void OperatorWorkload::plan(Schedule& schedule, SimTime begin, SimTime end) {
  if (!prng_.chance(700)) return;
  const SimTime longest = std::chrono::seconds(prng_.between(10, 90));
  for (SimTime at = begin; (at += between(prng_, SimTime(0), longest)) < end;) {
    schedule.add(at, "operator_command", prng_.next(), [this](Prng& own) {
      const VmCommandKind kind = own.chance(800) ? VmCommandKind::start : VmCommandKind::restart;
      const VmCommand command{random_vm_name(cluster_, own), kind, false};
      if (!quiet_) send_as_operator(cluster_, own, command);
    });
  }
}

// Draws from all kinds of commands, so that a wider role is tested without a change here.
void OperatorWorkload::give_any_command(SimCluster& cluster) {
  const SimNode* best = cluster.authority();
  if (best == nullptr) return;
  const ClusterState& state = best->state();
  const auto any_up_to = [&]<class Enum>(Enum last) {
    return static_cast<Enum>(prng_.below(static_cast<std::uint64_t>(last) + 1));
  };
  const std::string vm = random_vm_name(cluster, prng_);
  const std::string plan = state.sites.plans.empty() ? "none" : state.sites.plans.begin()->first;
  const std::vector<ControlRequest> requests{
      VmCommand{vm, VmCommandKind::start, false},
      VmCommand{.name = vm, .kind = VmCommandKind::start, .wait = false, .as_task = true},
      VmCommand{vm, any_up_to(enum_last(VmCommandKind{})), false},
      NodeCommand{name_of(best->id()), any_up_to(enum_last(NodeCommandKind{}))},
      BackupCommand{prng_.chance(500) ? BackupJobKind::backup : BackupJobKind::test, vm},
      SiteTestRequest{.plan = plan, .end = prng_.chance(500), .wait = false},
      SiteCommand{.plan = plan, .kind = any_up_to(SiteOpKind::cancel), .wait = false}};
  send_as_operator(cluster, prng_, requests[prng_.below(requests.size())]);
  if (draws_snapshots(cluster.options().seed) && prng_.chance(200)) {
    const VmId id = vm_id(static_cast<std::uint32_t>(prng_.below(cluster.options().vms) + 1));
    SnapshotCommand command =
        snapshot_command(cluster, any_up_to(SnapshotAction::remove), id, "s0");
    command.wait = false;
    send_as_operator(cluster, prng_, command);
  }
  for (const auto& [id, task] : state.tasks.open) {
    if (prng_.chance(100)) return send_as_operator(cluster, prng_, CancelTask{id, false});
  }
}

// The lost site returns after the failover, perhaps without a link.
void OperatorWorkload::fail_over_from(SimSite& lost) {
  const SimNode* best = lost.peer().cluster().authority();
  if (best == nullptr) return;
  std::vector<std::string> plans;
  for (const auto& [name, plan] : best->state().sites.plans) plans.push_back(name);
  set_site_power(lost.cluster(), false);
  for (const std::string& plan : plans) {
    if (!prng_.chance(800)) continue;
    SiteCommand request{plan, SiteOpKind::failover, lost.name()};
    request.wait = false;
    request.force = request.newest = true;
    lost.peer().command(best->id(), request);
  }
  cluster_.run_for(3 * kSiteSilence);
  lost.faults().cut = lost.peer().faults().cut = prng_.chance(700);
  set_site_power(lost.cluster(), true);
}

// Leaves the plans at home, at the other site or on their way, perhaps without the sites knowing.
void OperatorWorkload::move_plans() {
  SimSite& from = *sites_.both().at(prng_.below(2));
  if (prng_.chance(400)) return fail_over_from(from);
  std::vector<std::string> plans;
  for (const auto& [name, plan] : cluster_.authority()->state().sites.plans) plans.push_back(name);
  for (const std::string& plan : plans) {
    if (!prng_.chance(800)) continue;
    sites_.home().command(NodeId(1), {.plan = plan, .wait = false, .force = true});
  }
  cluster_.run_for(between(prng_, SimTime(0), std::chrono::seconds(20)));
}

void OperatorWorkload::administer(SimSite& site, const Saved& saved) {
  SimCluster& cluster = site.cluster();
  const SimNode* best = cluster.authority();
  if (best == nullptr) return;
  const Configuration& config = best->state().config;
  const std::string vm = random_vm_name(cluster, prng_);
  ApplyConfiguration change{.base = config.version};
  switch (prng_.below(9)) {
    case 0:
    case 1:
      cluster.send(best->id(), PairSite{site.peer().name()});
      return;
    case 2:
      site.faults().cut = site.peer().faults().cut = false;
      cluster.send(best->id(), PairSite{site.peer().name(), saved.credentials});
      return;
    case 3:
    case 4:
      for (const auto& [name, plan] : config.recovery_plans) {
        change.deletions.insert({ConfigSection::recovery_plans, name});
      }
      break;
    case 5:
      cluster.send(best->id(), VmCommand{vm, VmCommandKind::force_stop, false});
      change.deletions.insert({ConfigSection::vms, vm});
      [[fallthrough]];
    case 6:
      for (auto [name, plan] : config.recovery_plans) {
        plan.after_start.erase(vm);
        if (plan.vms.erase(vm) != 0) change.upsert.recovery_plans[name] = plan;
      }
      break;
    case 7:
      if (&site == &sites_.home()) change.upsert.recovery_plans = saved.config.recovery_plans;
      [[fallthrough]];
    default:
      change.upsert.vms = saved.config.vms;
      change.upsert.domain_xml = saved.config.domain_xml;
  }
  cluster.send(best->id(), std::move(change));
}

void OperatorWorkload::conclude() {
  if (&cluster_ != &sites_.home().cluster() || !prng_.chance(500)) return;
  std::vector<Saved> saved;
  for (SimSite* site : sites_.both()) {
    const ClusterState& state = site->cluster().authority()->state();
    saved.push_back({state.config, state.sites.credentials.at(site->peer().name())});
  }
  move_plans();
  const std::int64_t loss =
      prng_.chance(600) ? prng_.between(8, 20) : -1;  // the step at which a site is lost
  for (int step = 0; step < 30 && !cluster_.violated(); ++step) {
    const std::size_t chosen = prng_.below(2);
    if (step == loss) fail_over_from(*sites_.both().at(chosen));
    administer(*sites_.both().at(chosen), saved.at(chosen));
    for (int command = 0; command < 4; ++command) {
      cluster_.run_for(between(prng_, SimTime(0), std::chrono::seconds(2)));
      give_any_command(sites_.both().at(prng_.below(2))->cluster());
    }
  }
}

}  // namespace clusterd::sim
