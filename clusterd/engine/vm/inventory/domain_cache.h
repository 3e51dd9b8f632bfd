// DomainCache holds what libvirt last reported about this node and its domains. A libvirt event
// only triggers a query; the reply to the query is what the cache stores.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/kernel/vm_scope.h"

namespace clusterd {

struct CachedDomain {
  DomainState state = DomainState::absent;
  bool agent = false;  // the guest agent is connected
  StopCause cause = StopCause::none;
  Generation generation;  // of the VM when the query began, to detect an outdated absence (R7)
  ExternalMigration external = ExternalMigration::none;
  std::optional<ObservedDevices> devices{};
  std::string machine{};
  std::optional<CoreFlag> core_flag{};
  bool saved = false;  // see DomainObservation

  CLUSTERD_FIELDS(s.state, s.agent, s.cause, s.generation, s.external, s.devices, s.machine,
                  s.core_flag, s.saved);
};

// A ListDomains request that has no reply yet.
struct PendingListing {
  std::uint64_t id = 0;
  std::map<VmId, Generation> generations;  // the VMs for which the reply will still be valid

  CLUSTERD_FIELDS(s.id, s.generations);
};

// The time between two queries for a domain whose state libvirt did not report.
constexpr Duration kQueryRetryDelay{1000};

class DomainCache {
 public:
  void on(StepContext& context, const DomainChanged& event);
  // Ignores a reply to a query that this cache did not send, or that is out of date.
  void on(StepContext& context, const DomainQueried& event);
  void on(StepContext& context, const DomainsListed& event);
  void on(StepContext& context, const HypervisorConnection& event);
  // Lists all domains if that is needed, and repeats the queries whose delay has passed.
  void reconcile(StepContext& context);

  // Queries a declared VM. If a query is pending, another one follows its reply.
  void query(StepContext& context, const VmId& vm);
  // Discards the cached state of a VM and all pending replies about it, and queries it. Call it
  // when an operation has ended: anything that was read meanwhile may be older than its effect.
  void invalidate(StepContext& context, const VmId& vm);
  // Queries VMs that are not in the cache yet, such as newly declared ones.
  void query_new(StepContext& context, const std::vector<VmId>& vms);
  void request_listing() { listing_needed_ = true; }
  // Forgets deleted VMs, and stops counting newly declared ones as undeclared.
  void prune(const ClusterState& state, const VmScope& changed);
  // Enters into facts() the declared VMs whose UUID or name a persistent definition has.
  void match_definitions(const ClusterState& state);
  // Returns the VMs whose cached state may have changed since the last call.
  [[nodiscard]] VmScope take_changed() { return changed_.take(); }
  // Copies the quorum state of this node into facts().
  void set_quorum(const QuorumFacts& quorum, NodeId self);
  // Records that the saved devices of a cached VM are being deleted (KeepDevices).
  void forget_saved_devices(const VmId& vm);
  // Records that the departure record of a cached VM is being removed (UpdateDeparture).
  void forget_departure(const VmId& vm);
  // Forgets that the previous run of a VM ended by a migration.
  void clear_migrated_stop_cause(const VmId& vm);

  [[nodiscard]] const std::map<VmId, CachedDomain>& domains() const { return domains_; }
  // Returns nullptr if the state of the VM is not known.
  [[nodiscard]] const CachedDomain* find(const VmId& vm) const;
  // Returns why the domain stopped, according to the last libvirt event.
  [[nodiscard]] StopCause stop_cause(const VmId& vm) const;
  [[nodiscard]] bool is_querying(const VmId& vm) const { return queries_.contains(vm); }
  [[nodiscard]] bool is_connected() const { return connected_; }
  [[nodiscard]] bool is_listing_outstanding() const { return listing_ || listing_needed_; }
  // Returns whether a listing has succeeded, so that facts() describes the host.
  [[nodiscard]] bool has_facts() const { return has_facts_; }
  [[nodiscard]] const HostFacts& facts() const { return facts_; }

  CLUSTERD_FIELDS(s.domains_, s.queries_, s.stop_causes_, s.listing_, s.listing_needed_,
                  s.next_listing_, s.connected_, s.facts_, s.has_facts_, s.changed_during_listing_,
                  s.defined_, s.matched_, s.changed_);

 private:
  struct PendingQuery {
    std::uint64_t id = 0;
    Generation generation;
    bool repeat = false;           // the domain changed after the query was sent
    std::optional<Instant> retry;  // if set, no query is in flight and the next one is due then

    CLUSTERD_FIELDS(s.id, s.generation, s.repeat, s.retry);
  };

  void send_query(StepContext& context, const VmId& vm, Generation generation, bool describe);
  void query_undeclared(StepContext& context, const VmId& vm);
  void store_undeclared(StepContext& context, const DomainQueried& event, bool repeat);
  void store(StepContext& context, const VmId& vm, const CachedDomain& found);
  void list_if_needed(StepContext& context);

  std::map<VmId, CachedDomain> domains_;
  std::map<VmId, PendingQuery> queries_;
  std::map<VmId, StopCause> stop_causes_;  // from events, for the next query
  std::optional<PendingListing> listing_;
  bool listing_needed_ = true;
  Instant next_listing_;  // the earliest retry after a failed listing
  bool connected_ = false;
  HostFacts facts_;
  bool has_facts_ = false;
  std::set<VmId> changed_during_listing_;  // undeclared domains
  std::map<std::string, VmId> defined_;    // persistent definitions, by name
  std::optional<ConfigVersion> matched_;   // with which defined_ was last compared
  VmScope changed_;
};

// Returns what the node `self` reports about its votes. A disconnected quorum device counts as
// having no votes, because it cannot vote in the next membership.
[[nodiscard]] VoteStatus vote_status(const QuorumFacts& quorum, NodeId self);

}  // namespace clusterd
