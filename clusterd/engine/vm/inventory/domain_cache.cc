#include "clusterd/engine/vm/inventory/domain_cache.h"

#include <utility>

namespace clusterd {
namespace {

constexpr const char* kUnreachable = "libvirt is not reachable: ";

// The cause from an event takes precedence over the one that the hook has recorded.
StopCause cause_of_absence(const DomainObservation& found, StopCause from_event) {
  if (found.state != DomainState::absent) return StopCause::none;
  return from_event != StopCause::none ? from_event : found.cause;
}

}  // namespace

void DomainCache::on(StepContext& context, const DomainChanged& event) {
  if (event.definition) listing_needed_ = true;
  if (!context.state().vms.contains(event.vm)) return query_undeclared(context, event.vm);
  if (!facts_.problem.empty()) listing_needed_ = true;  // an operator may have corrected it
  if (event.cause != StopCause::none) stop_causes_[event.vm] = event.cause;
  query(context, event.vm);
}

void DomainCache::on(StepContext& context, const DomainQueried& event) {
  const auto pending = queries_.find(event.vm);
  if (pending == queries_.end() || pending->second.id != event.query_id) return;
  const PendingQuery done = pending->second;
  queries_.erase(pending);
  if (!context.state().vms.contains(event.vm)) return store_undeclared(context, event, done.repeat);
  if (!event.found) {
    queries_[event.vm].retry = context.now() + kQueryRetryDelay;
    return;
  }
  const DomainObservation& found = *event.found;
  const bool absent = found.state == DomainState::absent;
  const StopCause cause = cause_of_absence(found, stop_cause(event.vm));
  // If the domain exists, the cause belongs to an earlier run. A QEMU process without a domain
  // (`unknown`) may still be the end of the run that the cause describes.
  const bool exists = !absent && found.state != DomainState::unknown;
  if (exists && !done.repeat) stop_causes_.erase(event.vm);
  if (listing_) listing_->generations.erase(event.vm);  // the listing may be older than this reply
  if (done.repeat) query(context, event.vm);
  store(context, event.vm,
        {found.state, found.agent, cause, done.generation, found.external, found.devices,
         found.machine, found.core_flag, found.saved});
}

void DomainCache::on(StepContext& context, const DomainsListed& event) {
  constexpr Duration kListingRetryDelay{2000};
  if (!listing_ || event.query_id != listing_->id) return;
  const std::map<VmId, Generation> generations = std::move(listing_->generations);
  listing_.reset();
  if (!event.ok) {
    listing_needed_ = true;
    next_listing_ = context.now() + kListingRetryDelay;
    // One domain can fail every listing. The reply still has the result of the hook's check.
    if (connected_ && facts_.problem.starts_with(kUnreachable)) {
      facts_.problem = event.facts.problem;
    }
    return;
  }
  for (const auto& [id, generation] : generations) {
    // The listing may arrive before the reply to the query that a stop event triggered.
    const bool overtakes = queries_.contains(id) && stop_causes_.contains(id);
    const StopCause cause = overtakes ? stop_causes_.at(id) : domains_[id].cause;
    domains_[id] = CachedDomain{DomainState::absent, false, cause, generation};
  }
  for (const DomainObservation& domain : event.domains) {
    const auto valid = generations.find(domain.vm);
    if (valid == generations.end()) continue;
    const StopCause cause = cause_of_absence(domain, domains_[domain.vm].cause);
    store(context, domain.vm,
          {domain.state, domain.agent, cause, valid->second, domain.external, domain.devices,
           domain.machine, domain.core_flag, domain.saved});
  }
  // A worker that was already connected may reply after libvirt has become unusable.
  const auto problem = connected_ ? event.facts.problem : facts_.problem;
  facts_ = event.facts;
  facts_.problem = problem;
  defined_ = event.defined;
  changed_ = VmScope::all();
  has_facts_ = true;
  for (const VmId& vm : std::exchange(changed_during_listing_, {})) query_undeclared(context, vm);
}

void DomainCache::on(StepContext&, const HypervisorConnection& event) {
  connected_ = event.up;
  if (event.up) {
    // Only a new listing clears the problem, because it checks the hook of the new libvirt.
    listing_.reset();
    listing_needed_ = true;
  } else {
    facts_.problem = kUnreachable + event.problem;
  }
}

void DomainCache::reconcile(StepContext& context) {
  list_if_needed(context);
  for (auto next = queries_.begin(); next != queries_.end();) {
    const auto [vm, pending] = *next++;
    if (!pending.retry) continue;
    if (context.now() < *pending.retry) {
      context.wake_at(*pending.retry);
      continue;
    }
    queries_.erase(vm);
    query(context, vm);
  }
}

void DomainCache::query(StepContext& context, const VmId& vm) {
  const auto& vms = context.state().vms;
  const auto declared = vms.find(vm);
  if (declared != vms.end()) send_query(context, vm, declared->second.generation, false);
}

void DomainCache::invalidate(StepContext& context, const VmId& vm) {
  domains_.erase(vm);
  changed_.add(vm);
  queries_.erase(vm);
  if (listing_) listing_->generations.erase(vm);
  query(context, vm);
}

// Several new VMs share one listing, so that they are reported together and then placed in the
// order of their priorities. If listings fail, perhaps because of one domain, the VMs are queried
// one by one.
void DomainCache::query_new(StepContext& context, const std::vector<VmId>& vms) {
  if (vms.empty() || listing_ || !has_facts_ || !connected_) return;
  if (vms.size() == 1 || listing_needed_) return query(context, vms.front());
  listing_needed_ = true;
  list_if_needed(context);
}

void DomainCache::prune(const ClusterState& state, const VmScope& changed) {
  changed.erase_deleted(state.vms, stop_causes_);
  changed.erase_deleted(state.vms, domains_);
  changed.for_each(state.vms, [&](const VmId& id, const VmState&) { facts_.undeclared.erase(id); });
  if (changed.is_all()) matched_.reset();
}

void DomainCache::match_definitions(const ClusterState& state) {
  if (std::exchange(matched_, state.config.version) == state.config.version) return;
  facts_.stray_definitions.clear();
  for (const auto& [name, domain] : defined_) {
    const auto add = [&, uuid = domain](const VmId& vm) {
      if (facts_.stray_definitions.size() < kUndeclaredLimit) facts_.stray_definitions[vm] = uuid;
    };
    const auto same_uuid = state.vms.find(domain);
    if (same_uuid != state.vms.end() && !same_uuid->second.tombstone) add(domain);
    const auto same_name = state.config.vms.find(name);
    if (same_name != state.config.vms.end()) add(same_name->second.domain.uuid);
  }
}

void DomainCache::set_quorum(const QuorumFacts& quorum, NodeId self) {
  facts_.no_quorum = !quorum.quorate;
  facts_.votes = vote_status(quorum, self);
}

void DomainCache::forget_saved_devices(const VmId& vm) {
  CachedDomain& domain = domains_.at(vm);
  if (domain.state == DomainState::absent) domain.devices.reset();
  if (domain.devices) domain.devices->saved = false;
}

void DomainCache::forget_departure(const VmId& vm) {
  CachedDomain& domain = domains_.at(vm);
  domain.external = ExternalMigration::none;
  domain.saved = false;
}

void DomainCache::clear_migrated_stop_cause(const VmId& vm) {
  if (stop_cause(vm) == StopCause::migrated) stop_causes_.erase(vm);
}

const CachedDomain* DomainCache::find(const VmId& vm) const {
  const auto found = domains_.find(vm);
  return found == domains_.end() ? nullptr : &found->second;
}

StopCause DomainCache::stop_cause(const VmId& vm) const {
  const auto found = stop_causes_.find(vm);
  return found == stop_causes_.end() ? StopCause::none : found->second;
}

void DomainCache::send_query(StepContext& context, const VmId& vm, Generation generation,
                             bool describe) {
  if (const auto pending = queries_.find(vm); pending != queries_.end()) {
    pending->second.repeat = true;
    return;
  }
  const std::uint64_t id = context.next_query_id();
  queries_[vm] = PendingQuery{id, generation, false, {}};
  context.emit(QueryDomain{vm, id, describe});
}

// Undeclared domains are reported, so that operators learn in time that no failover covers them.
void DomainCache::query_undeclared(StepContext& context, const VmId& vm) {
  if (listing_) {
    changed_during_listing_.insert(vm);
  } else if (has_facts_) {
    send_query(context, vm, {}, true);
  }
}

void DomainCache::store_undeclared(StepContext& context, const DomainQueried& event, bool repeat) {
  if (!event.found) {
    listing_needed_ = true;  // one listing covers all domains that libvirt did not describe in time
    return;
  }
  const auto& domain = event.found->undeclared;
  if (!domain) {
    facts_.undeclared.erase(event.vm);
  } else if (facts_.undeclared.size() < kUndeclaredLimit || facts_.undeclared.contains(event.vm)) {
    facts_.undeclared[event.vm] = *domain;
  }
  if (repeat) query_undeclared(context, event.vm);
}

void DomainCache::store(StepContext& context, const VmId& vm, const CachedDomain& found) {
  const CachedDomain before = std::exchange(domains_[vm], found);
  changed_.add(vm);
  const bool unknown = found.state == DomainState::unknown;
  // The last listing may have reported the orphaned QEMU process as a problem of this node.
  if (before.state == DomainState::unknown && !unknown) listing_needed_ = true;
  // libvirt sends no event when either of these conditions ends.
  const bool poll = unknown || found.external == ExternalMigration::in_progress;
  if (poll && !queries_.contains(vm)) queries_[vm].retry = context.now() + kQueryRetryDelay;
}

// Nothing is placed on a member until it has reported all of its domains (R10).
void DomainCache::list_if_needed(StepContext& context) {
  if (!context.synced() || !connected_ || !listing_needed_ || listing_) return;
  if (context.now() < next_listing_) return context.wake_at(next_listing_);
  listing_needed_ = false;
  listing_ = PendingListing{context.next_query_id(), {}};
  ListDomains request{listing_->id, {}};
  for (const auto& [id, vm] : context.state().vms) {
    listing_->generations[id] = vm.generation;
    request.known.insert(id);
  }
  context.emit(std::move(request));
}

VoteStatus vote_status(const QuorumFacts& quorum, NodeId self) {
  return {quorum.votes.contains(self) ? quorum.votes.at(self) : 0, quorum.quorum,
          quorum.device_disconnected ? 0 : quorum.device_votes, quorum.device_needs_half};
}

}  // namespace clusterd
