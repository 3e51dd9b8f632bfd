// The log entries of disaster recovery. The cluster is the recovery site of one plan, and the views
// of its home site are arbitrary.
#include "clusterd/engine/data/plan_tests/site_tests.h"
#include "clusterd/engine/data/sites/operations.h"
#include "clusterd/engine/data/sites/ownership.h"
#include "clusterd/engine/data/sites/site_commands.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "tests/support/random_cluster.h"
#include "tests/support/random_cluster_util.h"
#include "tests/support/random_value.h"

namespace clusterd::test {
namespace {

constexpr const char* kPlan = "shop";
constexpr const char* kPlanVm = "standby";

SiteView view_of_home(Prng& prng, const ClusterState& state) {
  const PlanState& plan = state.sites.plans.at(kPlan);
  const PeerState& peer = state.sites.peers.at(plan.site);
  PlanView view{.home = true, .generation = plan.generation};
  if (prng.chance(200)) view.generation = view.generation.next();
  view.cleared = view.generation.value % 2 == 0;
  view.vacated = !view.cleared;
  view.vms[plan.vms.begin()->first] = {view.cleared ? DiskRole::live : DiskRole::handed_over, true};
  return {Digest(1), state.position.index, Digest(2), peer.question, {{kPlan, view}}};
}

Body test_entry(Prng& prng, const OpenSiteTest* open) {
  if (open != nullptr) return ReportSiteTest{kPlan, open->id, {1, std::nullopt, prng.chance(700)}};
  if (prng.chance(700)) return StartSiteTest{kPlan};
  return SiteTestCommand{{kPlan}, 1};
}

Body definition_entry(Prng& prng, const ClusterState& state, const VmId& vm) {
  const PlanRecords& records = state.sites.records;
  if (const auto pending = records.after_start.find(vm); pending != records.after_start.end()) {
    return ReportAfterStart{vm, pending->second.since};
  }
  if (prng.chance(500)) return ReportOfferStatus{kPlan, {Digest(1), true}};
  return ApplyOffer{"south", {"other", Digest(prng.next()), {}}};
}

}  // namespace

void RandomCluster::add_plan(const VmDeclaration& vm) {
  Configuration& config = state_.config;
  config.vms[kPlanVm] = vm;
  VmState& known = state_.vms[vm.domain.uuid] = VmState();
  known.name = kPlanVm;
  known.size = vm.domain.size;
  config.sites["south"].addresses = {"192.0.2.1"};
  config.recovery_plans[kPlan] = {.site = "south",
                                  .vms = {kPlanVm},
                                  .after_start = {{kPlanVm, {"/bin/true"}}},
                                  .test_every = Duration(1000),
                                  .received = true};
  state_.sites.credentials["south"] = {.own = {"ca", "cert", Ciphertext("key")}};
  state_.sites.records.offers[kPlan] = {"south", {Digest(1), true}};
  update_plans(state_);
}

RandomCluster::Submission RandomCluster::site_entry() {
  const PlanState& plan = state_.sites.plans.at(kPlan);
  const VmId vm = plan.vms.begin()->first;
  const NodeId sender =
      plan.receiving_node && prng_.chance(900) ? plan.receiving_node->node : any_synced();
  if (!plan_sites(state_, state_.time).intents.empty() && prng_.chance(500)) {
    return submit(sender, AdvancePlan{kPlan});
  }
  switch (prng_.below(9)) {
    case 0:
      return submit(sender, ReportSiteContact{plan.site, view_of_home(prng_, state_)});
    case 1:
      return submit(sender, ReportSiteSilent{plan.site, {}, "timeout"});
    case 2:
      return submit(sender, ChangeReceivingNode{kPlan, prng_.chance(900)});
    case 3:
      return submit(sender, ReportPoints{kPlan, plan.generation, {{vm, prng_.chance(900)}}});
    case 4: {
      const auto kind = RandomValue(prng_, 0).make<SiteOpKind>();
      return submit(sender, order_of(state_, {kPlan, kind, plan.site, {}, true}, state_.time));
    }
    case 5:
      return submit(sender, definition_entry(prng_, state_, vm));
    default:
      break;
  }
  if (!plan.operation) return submit(sender, test_entry(prng_, open_site_test(state_, kPlan)));
  const auto kind = RandomValue(prng_, 0).make<ReplicationTaskKind>();
  return submit(sender,
                ReportSiteTask{kPlan, plan.operation->id, kind, vm, state_.vms.at(vm).generation});
}

}  // namespace clusterd::test
