#include "clusterd/engine/data/sites/ownership.h"

#include <algorithm>

#include "clusterd/engine/data/offers/after_start.h"
#include "clusterd/engine/data/offers/point_guard.h"
#include "clusterd/engine/data/sites/certificate_renewal.h"
#include "clusterd/engine/data/sites/disk_differences.h"
#include "clusterd/engine/data/sites/plan_members.h"
#include "clusterd/engine/data/sites/plan_records.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/notices/site_operations.h"

namespace clusterd {
namespace {

// The chain covers the random incarnations of the daemons, so it does not repeat even if the
// cluster returns to an older state.
Digest fresh_number(const ClusterState& state) {
  return state.position.chain;
}

// P1
void take_clearance(ClusterState& state) {
  for (auto& [name, plan] : state.sites.plans) {
    if (plan.shared) plan.cleared = false;
    update_gates(state, plan);
  }
}

// P3: the disks that were in use here may have writes that the new owner lacks. A recovery
// point stays if the new owner has no data of the VM, so that a handover can bring the VM back. It
// also stays if it is guarded, because the other site may have forged its claim (V8).
void become_standby(ClusterState& state, const std::string& name, PlanState& plan) {
  plan.cleared = false;
  record(state, EventKind::alarm, std::nullopt, std::nullopt,
         notice::plan_lost(name, plan.generation.value, plan.site));
  if (plan.operation) end_operation(state, name, notice::plan_superseded());
  const bool keeps_points = guards_points(state, name);
  for (auto& [id, member] : plan.vms) {
    if (member.disks == DiskRole::activating) member.disks = DiskRole::replica;
    if (member.disks == DiskRole::live) {
      member.disks = DiskRole::diverged;
      member.live_disks = live_disks_of(state, id);
    } else if (member.disks != DiskRole::diverged && !(keeps_points && member.has_point) &&
               !is_only_copy(member, peer_member(peer_view(state, name), id))) {
      restart_replica(state, plan, member);
    }
  }
}

// The other site has handed the plan over. A VM that it has never run keeps the disks that it has.
void take_over(ClusterState& state, const std::string& name, PlanState& plan,
               const PlanView& view) {
  // A later confirmation at that site must prevail.
  plan.confirmations = view.confirmations;
  for (auto& [id, member] : plan.vms) {
    const PlanVm* theirs = peer_member(&view, id);
    if ((theirs != nullptr && theirs->disks == DiskRole::handed_over) || member.has_point) {
      member.disks = DiskRole::activating;
    } else if (member.disks == DiskRole::diverged) {
      make_live(state, plan, id);
    }
  }
  if (plan.operation && plan.operation->kind == SiteOpKind::failback) {
    enter_phase(state, plan, SitePhase::activating);
  } else {
    open_operation(state, name, SiteOpKind::takeover, SitePhase::activating);
  }
  arrive_at_site(state, name, OpId{state.position.epoch, state.position.index});
}

// After confirmations at both sites in turn, the later one may have led to the lower generation.
// Its site then keeps the plan. Precondition: the plan is not disputed.
bool prevails(const PlanState& plan, const PlanView& view) {
  const bool both_own = plan.is_owner() && view.is_owner();
  if (!both_own || view.cleared || plan.generation.value == 0) return false;
  return plan.cleared || !view.confirmations.includes(plan.confirmations);
}

void follow_peer(ClusterState& state, const std::string& name, PlanState& plan) {
  const auto peer = state.sites.peers.find(plan.site);
  // Only an answer is known to be recent. A late view may describe a deleted plan of this name,
  // whose generation would look like a handover (D9).
  if (peer == state.sites.peers.end() || !is_answered(peer->second)) return;
  if (is_disputed(state, name)) return;
  if (refuses_handover(state, name)) return;  // V8
  const PlanView* view = peer_view(state, name);
  if (view != nullptr && view->generation > plan.generation) {
    const bool was_owner = plan.is_owner();
    plan.generation =
        prevails(plan, *view) ? next_own_generation(plan, view->generation) : view->generation;
    if (!plan.is_owner()) {
      if (was_owner) become_standby(state, name, plan);
    } else if (plan.generation == view->generation && !plan.cleared) {
      take_over(state, name, plan, *view);
    }
  }
  // P2
  if (plan.cleared || !plan.is_owner()) return;
  if (view != nullptr && (view->generation != plan.generation || !view->vacated)) return;
  plan.cleared = true;
  record_site_event(state, notice::plan_cleared(name, plan.site));
}

void update_peers(ClusterState& state) {
  auto& peers = state.sites.peers;
  const auto is_deleted = [&](const auto& one) { return !state.config.sites.contains(one.first); };
  std::erase_if(peers, is_deleted);
  std::erase_if(state.sites.credentials, is_deleted);
  for (const auto& [site, declaration] : state.config.sites) {
    const auto [found, is_new] = peers.try_emplace(site);
    PeerState& peer = found->second;
    if (is_new) peer.life = peer.question = fresh_number(state);
    if (is_new) peer.new_since = state.time;
    if (is_paired(state, site)) continue;
    if (!peer.in_contact.empty()) peer.last_contact = peer.quiet_since = state.time;
    peer.in_contact.clear();
    peer.view.reset();
  }
}

PlanView view_of(const ClusterState& state, const std::string& name, const PlanState& plan) {
  PlanView view;
  view.home = plan.home;
  view.generation = plan.generation;
  view.confirmations = plan.confirmations;
  view.cleared = plan.cleared;
  view.vacated = !plan.is_owner() && is_vacated(state, plan);
  view.busy = plan.operation && plan.operation->phase != SitePhase::handed_over;
  view.failed = plan.last && plan.last->failure;
  view.withdrawn = plan.home && !state.config.recovery_plans.contains(name);
  for (const auto& [id, member] : plan.vms) view.vms[id] = {member.disks, member.has_point};
  if (plan.operation && plan.operation->phase == SitePhase::requesting) {
    view.request = plan.operation->id;
  }
  view.refused = plan.refused;
  view.guards_points = guards_points(state, name);
  view.pending_disks = pending_disks(state, plan);
  return view;
}

std::optional<Notice> check_contact_report(const ApplyContext& entry, const std::string& site) {
  if (synced_member(entry.state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (!is_paired(entry.state, site) || !entry.state.sites.peers.contains(site)) {
    return notice::site_contact_unexpected(site);
  }
  return std::nullopt;
}

}  // namespace

SiteView own_view(const ClusterState& state, const std::string& site) {
  const PeerState& peer = state.sites.peers.at(site);
  SiteView view{peer.life, state.position.index, peer.question, {}, {}};
  if (peer.view) view.answers = peer.view->question;
  view.renewal = renewal_view(state, site);
  for (const auto& [name, plan] : state.sites.dissolved) {
    if (plan.site != site) continue;
    PlanView& owned = view.plans[name];
    owned.home = owned.withdrawn = plan.home;
    owned.generation = plan.generation;
    owned.confirmations = plan.confirmations;
    owned.cleared = true;
  }
  for (const auto& [name, plan] : state.sites.plans) {
    if (plan.site == site) view.plans[name] = view_of(state, name, plan);
  }
  return view;
}

bool supersedes_known_view(const PeerState& peer, const SiteView& view) {
  if (!peer.view || peer.view->life != view.life) return true;
  const SiteView& known = *peer.view;
  return view.index > known.index &&
         (view.question != known.question || view.answers != known.answers ||
          view.plans != known.plans || view.renewal != known.renewal);
}

void update_plans(ClusterState& state) {
  update_peers(state);
  add_declared_members(state);
  for (auto next = state.sites.plans.begin(); next != state.sites.plans.end();) {
    auto& [name, plan] = *next++;
    plan.shared = plan.shared || is_paired(state, plan.site);
    follow_peer(state, name, plan);
    follow_pending_disks(state, name, plan);
    update_gates(state, plan);
    const auto peer = state.sites.peers.find(plan.site);
    remove_undeclared_members(state, name,
                              peer != state.sites.peers.end() && is_answered(peer->second));
  }
  follow_departures(state);
  note_plan_change(state);
}

void update_sites_for_view(ClusterState& state, bool restarted) {
  for (auto& [site, peer] : state.sites.peers) {
    const auto left = std::erase_if(peer.in_contact, [&](NodeId node) {
      return restarted || synced_member(state, node) == nullptr;
    });
    if (left > 0 || restarted) peer.quiet_since = state.time;
    if (!restarted) continue;
    peer.life = peer.question = fresh_number(state);
    ++peer.contacts;
  }
  if (restarted) take_clearance(state);
  if (restarted) hold_former_members(state);
}

std::optional<Notice> on(ApplyContext& entry, const ReportSiteContact& body) {
  ClusterState& state = entry.state;
  if (auto rejection = check_contact_report(entry, body.site)) return rejection;
  PeerState& peer = state.sites.peers.at(body.site);
  if (peer.in_contact.empty()) record_site_event(state, notice::site_contact_made(body.site));
  peer.in_contact.insert(entry.sender);
  peer.last_contact = peer.quiet_since = state.time;
  ++peer.contacts;
  peer.error.clear();
  peer.new_since.reset();
  if (!body.view || !supersedes_known_view(peer, *body.view)) return std::nullopt;
  // A site that has returned to an older state may have forgotten a handover. Its earlier answers
  // may still be in transit, and must not clear this site.
  if (peer.view && peer.view->life != body.view->life) peer.question = fresh_number(state);
  peer.view = body.view;
  update_plans(state);
  demand_durable(state);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const ReportSiteSilent& body) {
  ClusterState& state = entry.state;
  if (auto rejection = check_contact_report(entry, body.site)) return rejection;
  PeerState& peer = state.sites.peers.at(body.site);
  const bool was_in_contact = peer.in_contact.erase(entry.sender) > 0;
  peer.last_contact = std::max(peer.last_contact, std::min(body.last_contact, state.time));
  peer.quiet_since = std::max(peer.quiet_since, peer.last_contact);
  if (!peer.in_contact.empty()) return std::nullopt;
  peer.error = body.error;
  if (was_in_contact) record_site_event(state, notice::site_contact_lost(body.site));
  return std::nullopt;
}

}  // namespace clusterd
