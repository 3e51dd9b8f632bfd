#include "tests/sim/site_pair.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "clusterd/engine/data/sites/certificate_renewal.h"
#include "clusterd/notices/render.h"
#include "tests/sim/describe.h"
#include "tests/sim/site_link.h"

namespace clusterd::sim {
namespace {

constexpr ClusterTime kCertificatesExpire{4102444800000};  // 2100-01-01

void name_site(SimOptions& options, const char* own, const char* other) {
  options.name = own;
  options.adjust = [before = std::move(options.adjust), other](Declarations& all) {
    if (before) before(all);
    all.sites[other] = {
        .addresses = {"192.0.2.1"}, .journal_dir = "/journal", .allow_paths = {"/san/"}};
    for (const auto& [name, repository] : all.repositories) {
      all.sites[other].allow_repositories.insert(name);
    }
  };
}

SimOptions recovery_options(SimCluster& home, SimOptions options) {
  options.vms = home.options().vms - home.options().pairs;  // those are in no plan
  options.queue = &home.env().queue;
  options.adjust = [before = std::move(options.adjust)](Declarations& all) {
    if (before) before(all);
    all.vms.clear();
    all.domain_xml.clear();
  };
  name_site(options, kRecoverySite, kHomeSite);
  return options;
}

PairSite pairing_of(const SimSite& site, const char* authority, ClusterTime expires) {
  return {site.peer().name(),
          SiteCredentials{{authority, "certificate", Ciphertext("key"), kSimFirmwareKey, expires}}};
}

// Precondition: the site has an active node.
const SiteCredentials& credentials_at(const SimSite& site) {
  return site.cluster().authority()->state().sites.credentials.at(site.peer().name());
}

bool is_renewing(const SimSite& site) {
  const ClusterState& state = site.cluster().authority()->state();
  const SiteCredentials& own = credentials_at(site);
  return own.next || own.peer_authority != credentials_at(site.peer()).own.authority ||
         needs_next_certificate(state, site.peer().name(), state.time);
}

bool are_paired(const SimSite& one, const SimSite& other) {
  return std::ranges::all_of(std::array{&one, &other}, [](const SimSite* site) {
    const SimNode* best = site->cluster().authority();
    return best != nullptr && best->state().sites.credentials.contains(site->peer().name());
  });
}

std::string describe_plan(const SimSite& site, const std::string& name, const PlanState& plan) {
  std::string text = fmt::format("{} at {}: {} in generation {}{}", name, site.name(),
                                 plan.is_owner() ? "owner" : "standby", plan.generation.value,
                                 plan.cleared ? ", cleared" : "");
  if (const auto& open = plan.operation) {
    text += fmt::format(", {} is {}", yaml_value(open->kind), yaml_value(open->phase));
  }
  if (plan.last && plan.last->failure) text += ", last failure: " + render(plan.last->failure);
  for (const auto& [vm, member] : plan.vms) {
    text += fmt::format(", {} {}{}", name_of(vm), yaml_value(member.disks),
                        member.has_point ? " with a point" : "");
  }
  return text;
}

// Returns whether one site's half of a plan is at rest, and has exactly the declared VMs.
bool is_at_rest(const ClusterState& state, const PlanState& plan, const ClusterState& home,
                const RecoveryPlan& declared) {
  if (plan.operation || plan.cleared != plan.is_owner()) return false;
  if (plan.vms.size() != declared.vms.size()) return false;
  return std::ranges::all_of(plan.vms, [&](const auto& entry) {
    const auto vm = state.vms.find(entry.first);
    // A site that runs the VMs accepts no offer, and so no new name.
    const auto& named = (plan.is_owner() ? home : state).vms;
    if (vm == state.vms.end() || !named.contains(entry.first)) return false;
    if (!declared.vms.contains(named.at(entry.first).name)) return false;
    if (plan.is_owner()) return vm->second.restraints.plan == PlanGate::open;
    return is_replica(entry.second.disks) && entry.second.has_point;
  });
}

}  // namespace

void make_home_site(SimOptions& options) {
  name_site(options, kHomeSite, kRecoverySite);
}

const PlanState* plan_at(const SimSite& site, const std::string& plan) {
  const SimNode* best = site.cluster().authority();
  if (best == nullptr || !best->state().sites.plans.contains(plan)) return nullptr;
  return &best->state().sites.plans.at(plan);
}

SimSitePair::SimSitePair(SimCluster& home, SimOptions recovery)
    : recovery_cluster_(recovery_options(home, std::move(recovery))),
      home_(home, truth_),
      recovery_(recovery_cluster_, truth_) {
  // The images of both sites share one range of numbers.
  recovery_cluster_.env().world.backups.last_write = 1ULL << 40;
  home_.set_peer(recovery_);
  recovery_.set_peer(home_);
  recovery_cluster_.env().trace.forward_to(home.env().trace, recovery_.name() + " ");
  recovery_cluster_.checkers().report_to(home.checkers(), "at " + recovery_.name() + ", ");
}

std::string SimSitePair::bootstrap() {
  for (SimSite* site : both()) {
    SimCluster& cluster = site->cluster();
    if (std::string problem = cluster.bootstrap(); !problem.empty()) {
      return site->name() + ": " + problem;
    }
    ClusterTime expires = kCertificatesExpire;
    if (renewal_after_) {
      expires = cluster.node(1).wall_clock() + kSiteCertificateLifetime * 2 / 3 + *renewal_after_;
    }
    const ControlReply paired = cluster.request(NodeId(1), pairing_of(*site, "authority", expires));
    if (paired.code != ReplyCode::done) return "pair: " + describe_reply(paired);
  }
  recovery_cluster_.run_until([this] { return unsettled().empty(); }, std::chrono::minutes(5));
  return unsettled();
}

void SimSitePair::repair_pairing() {
  if (!are_paired(home_, recovery_)) return;
  const bool went_back = std::ranges::any_of(both(), [](const SimSite* site) {
    return site->cluster().authority()->state().untrusted_since != ClusterTime{};
  });
  if (!went_back || trust_each_other(credentials_at(home_), credentials_at(recovery_))) return;
  for (SimSite* site : both()) {
    site->cluster().send(site->cluster().authority()->id(),
                         pairing_of(*site, "second authority", kCertificatesExpire));
  }
}

std::string SimSitePair::unsettled() const {
  for (const SimSite* site : {&home_, &recovery_}) {
    const std::string problem = site->cluster().unsettled();
    if (!problem.empty()) return site->name() + ": " + problem;
  }
  if (are_paired(home_, recovery_) && (is_renewing(home_) || is_renewing(recovery_))) {
    return "the renewal of a certificate has not ended";
  }
  const ClusterState& home = home_.cluster().authority()->state();
  const auto& declared = home.config.recovery_plans;
  for (const SimSite* site : {&home_, &recovery_}) {
    const ClusterState& state = site->cluster().authority()->state();
    for (const auto& [name, plan] : state.sites.plans) {
      const PlanState* other = plan_at(site->peer(), name);
      if (other == nullptr) return site->peer().name() + " lacks the plan " + name;
      if (!declared.contains(name) || other->generation != plan.generation ||
          !is_at_rest(state, plan, home, declared.at(name))) {
        return describe_plan(*site, name, plan);
      }
    }
  }
  return "";
}

std::string SimSitePair::describe() const {
  std::string text = recovery_.name() + ":\n" + recovery_cluster_.describe();
  for (const SimSite* site : {&home_, &recovery_}) {
    const SimNode* best = site->cluster().authority();
    if (best == nullptr) continue;
    for (const auto& [name, plan] : best->state().sites.plans) {
      text += describe_plan(*site, name, plan) + "\n";
    }
  }
  return text;
}

}  // namespace clusterd::sim
