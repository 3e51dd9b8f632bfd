// The controller routes each event to the components (components.h), passes results from one
// component to another, and runs them in a fixed order once the inputs are drained.
#include "clusterd/engine/controller.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/assert.h"
#include "clusterd/engine/cluster/fencing/plan_fencing.h"
#include "clusterd/engine/cluster/heartbeats/storage_loss.h"
#include "clusterd/engine/cluster/membership/apply_satellites.h"
#include "clusterd/engine/components.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/replica.h"
#include "clusterd/notices/satellites.h"

namespace clusterd {
namespace {

// Returns false for the frequent events that cannot change what this node reports about its VMs.
bool concerns_domains(const Event& event) {
  return !std::holds_alternative<StoreSynced>(event) &&
         !std::holds_alternative<BackupJobProgressed>(event) &&
         !std::holds_alternative<RepositoryChecked>(event) &&
         !std::holds_alternative<MirrorObserved>(event) &&
         !std::holds_alternative<VolumeJobProgressed>(event) &&
         !std::holds_alternative<PoolChecked>(event) && !std::holds_alternative<Inspected>(event) &&
         !std::holds_alternative<VolumesSurveyed>(event) &&
         !std::holds_alternative<DevicesGuarded>(event) &&
         !std::holds_alternative<SatellitesProbed>(event) &&
         !std::holds_alternative<SatellitesConnected>(event) &&
         !std::holds_alternative<ReplicationObserved>(event) &&
         !std::holds_alternative<SiteContacted>(event) &&
         !std::holds_alternative<SiteUnreachable>(event) &&
         !std::holds_alternative<OffersReceived>(event);
}

bool is_exit_for_fence(const Effect& effect) {
  const auto* exit = std::get_if<Exit>(&effect);
  return exit != nullptr && exit->code == kExitForFence;
}

}  // namespace

class Controller::Impl final : public StepContext, public Components {
 public:
  Impl(const NodeIdentity& identity, StartingPoint start, Instant at) : StepContext(identity, at) {
    views = ViewProtocol(at, !start.guarded.empty());
    guards = HookGuards(std::move(start.guarded), start.state);
    replica = Replica(std::move(start.state), start.condition, start.wall, at);
    store_probe = StoreProbe(std::move(start.write_problem), at);
    watchdog = WatchdogLease(at);
    acks = AckTracker(at);
  }

  void step(Instant at, Event&& event) {
    begin_step(at);
    follower.advance_clock(now());
    if (const auto* progress = std::get_if<RelayProgress>(&event)) return on(*progress);
    if (auto* delivered = std::get_if<Delivered>(&event)) return on(std::move(*delivered));
    if (const auto* drained = std::get_if<InputsDrained>(&event)) return on(*drained);
    if (const auto* sampled = std::get_if<LoadSampled>(&event)) return on(*sampled);
    if (const auto* renewer = std::get_if<RenewerReported>(&event)) return on(*renewer);
    quiet = false;
    if (concerns_domains(event)) reporter.mark_dirty();
    std::visit([this](auto& alternative) { on(std::move(alternative)); }, event);
  }

  ClusterTime cluster_now() const override { return replica.cluster_time(now()); }
  const ClusterState& state() const override { return replica.state(); }
  const ReplicaIndex& index() const override { return replica.index(self()); }
  bool stable(LogIndex at) const override {
    return is_voter() ? acks.all_applied(index().synced, at) : follower.is_stable(at);
  }
  bool durable_everywhere(LogIndex at) const override {
    if (is_voter()) return acks.all_durable(index().synced, at);
    return follower.is_durable(at) && replica.durable() >= at;
  }
  const ViewChanged* view() const override { return is_voter() ? views.view() : follower.view(); }
  Epoch epoch() const override { return views.epoch().value_or(state().position.epoch); }
  bool follows_log() const override {
    return is_voter() ? views.follows_log() : follower.follows_log();
  }
  bool synced() const override {
    return follows_log() && !digests.has_diverged() && index().is_synced;
  }
  bool lease_expired() const override { return watchdog.is_expired(now()); }
  bool stopping() const override { return shutdown.is_requested(); }
  [[nodiscard]] bool is_unwritable() const {
    return replica.condition() == StoreCondition::unwritable;
  }

 private:
  // ---- One round of work ----

  // Timeouts are evaluated, and decisions made, only after all waiting inputs were processed (R14).
  void on(const InputsDrained&) {
    acks.on_drained(*this);
    views.on_awake(*this);
    if (std::exchange(quiet, true) && now() < deadline()) return watchdog.renew(*this);
    reset_deadline(now() + views.max_idle_time(state()));
    reconcile();
  }

  void reconcile_backups() {
    const auto is_unmarked = [this](const VmId& vm) {
      return readiness.delays_restore(state(), vm, self().node);
    };
    backups.reconcile(*this, cleanup.is_active(), is_unmarked);
  }

  // One round. The deadline has been reset, so each component calls wake_at() again. No entry is
  // applied during a round, so all components read the same replica. The comments name the
  // orderings that matter. Any reordering also changes the order of effects, and thus the
  // simulator's run for each seed.
  void reconcile() {
    views.reconcile(*this, replica.condition(), requests.bootstrap_name());
    cleanup.reconcile(*this);
    coordinator.notify_fenced_nodes(*this);
    snapshots.reconcile(*this);
    replica.sync_lazily(*this);  // before the Ack, which a requested fsync triggers
    is_voter() ? reconcile_membership() : follower.reconcile(*this, replica.durable());
    heartbeats.reconcile(*this);
    calendar.reconcile(*this);
    Coordinator::commit_view(*this);

    // Health needs the reporter's changed VMs, and must be current before a stop for bad health.
    domains.reconcile(*this);  // before the reporter, which would otherwise query VMs one by one
    const auto has_begun = [this](const OpId& op) { return vms.has_begun(op); };
    reporter.on_changed(domains.take_changed());
    reporter.on_changed(health.reconcile(*this, reporter.changed(), has_begun));
    if (readiness.reconcile(*this)) reporter.mark_dirty();
    readiness.follow_switches(*this, domains, reporter.changed());
    conditions.reconcile(*this, readiness);
    disks.reconcile(*this, reporter.changed());
    nfs.reconcile(*this);
    if (follower.may_report(replica.durable()) && !satellites.withholds_inventory(state())) {
      reporter.reconcile(*this, readiness.has_first_results());
    }
    firmware.reconcile(*this);

    // Closed operations are dropped before new ones begin: the phases of a migration share one id,
    // and a fence agent must be killed before the next one for the same node starts.
    fences.cancel_closed(*this);
    migrations.follow_exits();
    vms.report_results(*this);
    fences.report_results(*this);
    vms.resolve_unknown(*this);
    blocked_libvirt.reconcile(*this);
    migrations.cancel_without_quorum(*this);
    pairs.reconcile(*this);
    resources.reconcile(*this, migrations.exiting());
    mirrors.reconcile(*this, migrations.exiting());
    guest_devices.reconcile(*this);  // before a job writes to one of them (V18)
    reconcile_backups();             // ends captures before their VMs move (D7)
    if (is_voter()) {
      replication.reconcile(*this, cleanup.is_active());
      // A test needs the replicas that were just configured.
      site_tests.reconcile(*this, replication.observed());
    }
    dispatch_vm_work();
    fences.dispatch(*this);

    repositories.reconcile(*this);
    pools.reconcile(*this);
    respondent.reconcile(*this);
    inquirer.reconcile(*this);
    surveyor.reconcile(*this);
    load.reconcile(*this);
    coordinator.plan(*this, load);
    Coordinator::advance_time(*this, replica.time_advanced_at());
    if (is_voter()) {
      offers.reconcile(*this);
      after_start.reconcile(*this);
      auditor.reconcile(*this, replication.observed());
      messenger.reconcile(*this);  // before the requests: a contact voids a confirmation (P5)
    }
    requests.reconcile(*this);

    // These may emit Exit. They come last, so that results and replies are sent first.
    shutdown.reconcile(*this, {vms, !fences.is_idle(), watchdog.is_open(), acks.last_awaited(),
                               resources.is_releasing() || backups.is_releasing() ||
                                   replication.is_releasing() || volumes.is_releasing()});
    digests.exit_if_diverged(*this);
    fence_exit.reconcile(*this);
    if (const auto exit = std::ranges::find_if(effects(), is_exit_for_fence);
        exit != effects().end()) {
      watchdog.stop_renewing(*this, static_cast<std::size_t>(exit - effects().begin()));
    }
    if (is_unwritable()) store_probe.reconcile(*this);
  }

  // The part of a round that begins the work for which the captures of a VM have to end.
  void dispatch_vm_work() {
    const auto ends_capture = [this](const VmId& vm, VmOpKind op) {
      return backups.delays(*this, vm, op) || replication.delays(*this, vm, op);
    };
    // The change or the move of a disk waits for the same captures as a migration.
    const auto delays_disks = [&](const VmId& vm) { return ends_capture(vm, VmOpKind::migrate); };
    volumes.reconcile(*this, cleanup.is_active(), delays_disks);
    reconfigurations.reconcile(*this, delays_disks);
    vms.dispatch(*this, [&](const VmId& vm, VmOpKind op) {
      return ends_capture(vm, op) || reconfigurations.delays(vm, op) ||
             volumes.delays(*this, vm, op) || readiness.delays(*this, vm);
    });
  }

  // The part of a round in which a voter acknowledges the log and watches the other nodes.
  void reconcile_membership() {
    const Ack progress{state().position.index, replica.durable(), {}, {}};
    acks.acknowledge(*this, digests.with_digest(progress), replica.sync_requested());
    acks.demote_laggards(*this);
    satellites.reconcile(*this);
    censuses.reconcile(*this);
    precheck.reconcile(*this);  // before plan(): FoundOff must precede the fence that it replaces
    const LeaseEnds lease_ends = plan_lease_ends(state(), cluster_now());
    if (lease_ends.next) wake_at(*lease_ends.next);
    watchdog.reconcile(*this, lease_ends.nodes);  // before anything that reads lease_expired()
  }

  // ---- Events from the ports ----

  void on(const StoreSynced& event) {
    if (is_unwritable()) return store_probe.on(*this, event);
    replica.on(*this, event);
  }
  void on(const DomainChanged& event) { domains.on(*this, event); }
  void on(const DomainsListed& event) { domains.on(*this, event); }
  void on(const HypervisorConnection& event) {
    domains.on(*this, event);
    vms.on(*this, event);
    blocked_libvirt.on(*this, event);
  }
  void on(const StorageObserved& event) { heartbeats.on(*this, event); }
  void on(const ReportDisks& event) { disks.on(*this, event); }
  void on(const WallClockRead& event) { calendar.on(event); }
  void on(const CertificatesRead& event) { calendar.on(event); }
  void on(const LoadSampled& event) { load.on(*this, event); }
  void on(const LocksReleased& event) { disks.on(*this, event); }
  void on(const ReportNfsClient& event) { nfs.on(event); }
  void on(const NfsOwnerReleased& event) { nfs.on(*this, event); }
  void on(const ResourceAgentEnded& event) { resources.on(*this, event); }
  void on(const MirrorObserved& event) { mirrors.on(*this, event); }
  void on(const VolumeJobProgressed& event) { volumes.on(event); }
  void on(const VolumeJobEnded& event) { volumes.on(event); }
  void on(const DiskCopied& event) { volumes.on(*this, event); }
  void on(const PoolChecked& event) { pools.on(event); }
  void on(const Inspected& event) { respondent.on(*this, event); }
  void on(const VolumesSurveyed& event) { surveyor.on(event); }
  void on(const DevicesGuarded& event) { guest_devices.on(event); }
  void on(const BackupJobProgressed& event) { backups.on(*this, event); }
  void on(const DisksRead& event) { backups.on(*this, event); }
  void on(const GuestThawed& event) { backups.on(*this, event); }
  void on(const BackupJobEnded& event) {
    backups.on(*this, event);
    repositories.on(*this, event);
  }
  void on(const RepositoryChecked& event) { repositories.on(*this, event, readiness); }
  void on(const BackupsCleanedUp& event) { backups.on(*this, event); }
  void on(const SiteTestProgressed& event) { site_tests.on(*this, event); }
  void on(const ReplicationConfigured& event) { replication.on(*this, event); }
  void on(const ReplicationObserved& event) { replication.on(*this, event); }
  void on(const ReplicationTaskEnded& event) { replication.on(*this, event); }
  void on(const StoppedVmRead& event) { replication.on(*this, event); }
  void on(const OffersReceived& event) { offers.on(*this, event); }
  void on(const GuestCommandEnded& event) { after_start.on(*this, event); }
  void on(const SiteCertificateCreated& event) { messenger.on(*this, event); }
  void on(const SiteUnreachable& event) { messenger.on(*this, event); }
  void on(const SiteContacted& event) {
    messenger.on(*this, event);
    requests.on(*this, event);
  }
  void on(const FirmwareCaptured& event) { firmware.on(*this, event); }
  void on(const FirmwareChanged& event) { firmware.on(*this, event); }
  void on(const FirmwareKeysChanged& event) {
    domains.request_listing();
    firmware.on(*this, event);
  }
  void on(const ResourcesChecked& event) {
    readiness.on(*this, event);
    conditions.on(event);
    respondent.on(event);
  }
  void on(const FaultsObserved& event) { conditions.on(event); }
  void on(const GuestChecked& event) {
    // A guest that waits for DRBD or for a lost storage fails through no fault of its own.
    if (event.outcome == CheckOutcome::failed && mirrors.holds_io_of(state(), event.vm)) return;
    if (event.outcome == CheckOutcome::failed && has_lost_storage_of(event.vm)) return;
    health.on(*this, event);
  }
  bool has_lost_storage_of(const VmId& id) const {
    const auto vm = state().vms.find(id);
    return vm != state().vms.end() && state().nodes.contains(self().node) &&
           lost_storage(state(), vm->second, self().node) != nullptr;
  }
  void on(const GuestAddressesChanged& event) { health.on(*this, event); }
  void on(const GuestRepaired& event) { health.on(*this, event); }
  void on(const GuestRebooted& event) { health.on(*this, event); }
  void on(const ReconfigurationEnded& event) { reconfigurations.on(*this, event); }
  void on(const GuestDisksSampled& event) { health.on(*this, event); }
  void on(const DiagnosticsSaved& event) { health.on(*this, event); }
  void on(const GuestResumed& event) { health.on(*this, event); }
  void on(const WatchdogChanged& event) { watchdog.on(*this, event); }
  void on(const RenewerReported& event) {
    if (watchdog.on(event)) quiet = false;
  }
  void on(const ReportPair& event) { pairs.on(*this, event); }
  void on(const CopyProgress& event) { migrations.on(*this, event); }
  void on(const PeersSilent& event) { precheck.on(*this, event); }
  void on(const ReportCensus& event) { CensusTaker::on(*this, event); }
  void on(const SatellitesListed& event) { satellites.on(event); }
  void on(const SatellitesProbed& event) { satellites.on(event); }
  void on(const SatellitesConnected& event) { satellites.on(event); }
  void on(const ClientRequest& event) {
    if (auto blocker = satellites.request_blocker(state(), event.request)) {
      return emit(Reply{event.client, {ReplyCode::rejected, {std::move(*blocker)}}});
    }
    if (const auto* questions = std::get_if<AskNodes>(&event.request)) {
      return inquirer.on(*this, event.client, *questions);
    }
    requests.on(*this, event, views.hellos(), replication.observed());
  }
  void on(const ClientGone& event) {
    requests.on(*this, event);
    inquirer.on(event);
  }
  void on(const FenceTestEnded& event) { requests.on(*this, event); }
  void on(const StopRequested& event) { shutdown.on(*this, event); }

  // Several components send the requests for these replies. Each recognizes its own by their id.
  void on(const DomainQueried& event) {
    if (!cleanup.on(*this, event) && !vms.on(*this, event)) domains.on(*this, event);
  }
  void on(const VmOperationEnded& event) {
    if (!cleanup.on(*this, event)) vms.on(*this, event);
  }
  void on(const PowerOperationEnded& event) {
    if (!precheck.on(*this, event)) fences.on(*this, event);
  }

  // ---- Events from the group ----

  void on(const ViewChanged& event) {
    views.on(*this, event, replica.condition());
    on_view_opened();
  }

  void on(const QuorumChanged& event) {
    if (views.on(*this, event)) coordinator.invalidate_plan();
  }

  void on(const InputsPending&) { views.on_awake(*this); }
  void on(const GroupStalled&) { views.on_group_stalled(); }

  void on(const MessageRejected& event) {
    log(notice::group_message_rejected(node_name(state(), event.sender), event.reason));
  }

  void on(Delivered&& event) {
    // Messages that a daemon queued before it ended may arrive after its successor has joined.
    if (is_voter() && !views.has_member(event.sender)) return;
    const Body& body = event.message.body;
    // apply() makes this check for log entries.
    if (event.message.relayed && !is_log_entry(body) &&
        check_relayed(state(), event.sender.node, event.message)) {
      return;
    }
    const NodeId sender = event.message.author(event.sender.node);
    if (const auto* ack = std::get_if<Ack>(&body)) return on_ack(sender, event.message, *ack);
    if (const auto* ping = std::get_if<Ping>(&body)) return watchdog.on(*this, sender, *ping);
    if (const auto* shared = std::get_if<ShareLoad>(&body)) return load.on(*this, sender, *shared);
    if (const auto* shared = std::get_if<ShareGuests>(&body)) {
      return health.on(*this, sender, event.message, *shared);
    }
    quiet = false;
    if (const auto* hello = std::get_if<Hello>(&body)) {
      const ReceivedHello received{*hello, event.message.incarnation};
      if (views.on(*this, sender, received, replica.condition())) on_view_opened();
    } else if (const auto* amendment = std::get_if<AmendHello>(&body)) {
      views.on(sender, *amendment);
    } else if (const auto* progress = std::get_if<CopyProgress>(&body)) {
      if (migrations.on(*this, sender, *progress)) requests.on(*this, sender, *progress);
    } else if (const auto* shared = std::get_if<ShareReplication>(&body)) {
      replication.on(*this, *shared);
    } else if (const auto* answers = std::get_if<ShareAnswers>(&body)) {
      inquirer.on(*this, sender, *answers);
    } else if (std::holds_alternative<InstallView>(body)) {
      on_install_view({event.sender.node, std::move(event.message), event.digest});
    } else if (is_log_entry(body)) {
      on_entry({event.sender.node, std::move(event.message), event.digest});
    }
  }

  void on(const SnapshotProgressed&) { snapshots.on_progress(*this); }

  void on(SnapshotArrived&& event) {
    if (!is_voter() && event.state.position.epoch < state().position.epoch) {
      // Its last relay was cut off, and the epoch of a daemon must not decrease (S7).
      emit(MoveStateAside{});
      return emit(Exit{1, notice::exit_history_discarded()});
    }
    const auto entries = is_voter() ? views.on(*this, event) : std::vector<LogEntry>{};
    if (!entries) return;
    requests.on_state_replaced(*this);
    replica.replace(*this, std::move(event.state), *entries);
    acks.on_state_replaced(*this);
    digests.on_state_replaced();
    reporter.on_changed(VmScope::all());
    readiness.on_state_replaced();
    firmware.on_state_replaced();
    coordinator.invalidate_plan();
    domains.request_listing();
    guards.protect_new_vms(*this, VmScope::all());  // no VM on disk may lack its hook file (R23)
    replica.save_snapshot(*this);
    follower.on_protected(LogIndex{});
  }

  void on_view_opened() {
    watchdog.on_view_change(*this);
    snapshots.on_view_change();
    acks.reset();
    digests.on_view_change();
    satellites.on_view_change();
    coordinator.invalidate_plan();
  }

  void on_ack(NodeId sender, const Message& message, const Ack& ack) {
    const Member* member = member_of(state(), sender);
    const bool current = views.epoch() && message.epoch == state().position.epoch &&
                         member != nullptr && member->incarnation == message.incarnation;
    if (!current) return;
    const bool completes_entry = acks.on(*this, sender, ack);
    digests.on(*this, sender, ack);
    if (completes_entry || digests.has_diverged()) quiet = false;
  }

  // ---- Events from the relay of this satellite ----

  void on(const RelayProgress& event) {
    const Follower::Change change = follower.on(*this, event);
    digests.on_relay_digest(*this, event.voters);
    if (change != Follower::Change::none || digests.has_diverged()) quiet = false;
    if (change != Follower::Change::attached) return;
    reporter.mark_dirty();
    request_inventory();
  }
  void on(const RelayLost& event) { follower.on(*this, event); }
  void on(const NotifyFenced& event) { cleanup.on(*this, event); }

  // ---- The log ----

  // A satellite receives only the entries that its relay has applied.
  void on_install_view(const LogEntry& entry) {
    if (entry.message.relayed || (is_voter() && !views.install(*this, entry))) return;
    if (!is_voter()) forget_proposals();
    acks.reset();
    apply_entry(entry);
    request_inventory();
  }

  void request_inventory() {
    const Member* member = member_of(state(), self().node);
    if (member != nullptr && !member->inventory_done) domains.request_listing();
  }

  void on_entry(const LogEntry& entry) {
    const Body& body = entry.message.body;
    // Outside an installed view, or in another epoch, an entry is void: it is dropped (R2, R4).
    const bool is_void = is_voter() && views.epoch() != entry.message.epoch;
    if (entry.message.incarnation == self().incarnation) {
      // A void entry is proposed again. The repetition of a command may already be in flight.
      if (!is_void || !command_id(body)) proposal_delivered(body);
      reporter.mark_dirty();
    }
    if (is_void) return;
    const auto* fenced = std::get_if<NotifyFenced>(&body);
    if (fenced != nullptr && is_voter() && !entry.message.relayed) cleanup.on(*this, *fenced);
    if (follows_log() || !is_voter()) {
      apply_entry(entry);
    } else {
      views.buffer(entry);
    }
  }

  void apply_entry(const LogEntry& entry) {
    const Body& body = entry.message.body;
    const Position before = state().position;
    VmScope changed;
    const Applied applied = replica.apply_entry(*this, entry, changed);
    if (entry.message.incarnation == self().incarnation) {
      requests.on_applied(*this, body, applied.rejection, applied.note, applied.task);
      messenger.on_applied(body);
      replication.on_applied(*this, body);
    }
    acks.on_applied(*this, body);
    digests.on_applied(*this);
    readiness.on_applied(*this, entry.author(), body, changed);
    firmware.on_applied(changed);
    if (const auto* put = std::get_if<PutQuestions>(&body); put != nullptr && !applied.rejection) {
      respondent.on_applied(*this, entry.message.incarnation, *put);
    }
    coordinator.on_applied(body);
    if (const auto* tick = std::get_if<Tick>(&body)) fences.on_applied(*this, *tick);
    if (properties_of(body).only_vm) {
      heartbeats.skip_entry(*this, before);
    } else {
      reporter.mark_dirty();
    }
    reporter.on_changed(changed);
    // No VM may be on disk without its hook file (R23).
    const bool protects = guards.protect_new_vms(*this, changed);
    if (is_voter()) views.on_applied(*this, digests.has_diverged());
    if (!is_voter() && protects) follower.on_protected(state().position.index);
    replica.sync_if_demanded(*this);
  }
};

Controller::Controller(const NodeIdentity& self, StartingPoint start, Instant now)
    : impl_(std::make_unique<Impl>(self, std::move(start), now)) {
  CLUSTERD_ASSERT(self.node != NodeId{});
  CLUSTERD_ASSERT(self.incarnation != Incarnation{});
}

Controller::~Controller() = default;

const Effects& Controller::step(Instant now, Event&& event) {
  impl_->step(now, std::move(event));
  return impl_->effects();
}

Instant Controller::next_deadline() const {
  return impl_->deadline();
}
const NodeIdentity& Controller::self() const {
  return impl_->self();
}
const ClusterState& Controller::state() const {
  return impl_->state();
}

ClusterTime Controller::cluster_time(Instant now) const {
  return impl_->replica.cluster_time(std::max(now, impl_->now()));
}

bool Controller::is_unwritable() const {
  return impl_->is_unwritable();
}

std::optional<Ack> Controller::voter_progress() const {
  if (!impl_->is_voter() || !impl_->may_act()) return std::nullopt;
  return impl_->digests.with_digest(impl_->acks.least(impl_->index().synced));
}

bool Controller::is_forming_view() const {
  return impl_->quorate() && !impl_->views.epoch();
}

LocalView Controller::local_view() const {
  LocalView local = standing();
  local.replication = impl_->replication.observed();
  return local;
}

LocalView Controller::standing() const {
  LocalView local;
  local.node = impl_->self().node;
  local.quorate = impl_->quorate();
  local.active = impl_->synced();
  local.coordinator = impl_->is_coordinator();
  local.hypervisor_up = impl_->domains.is_connected();
  local.waiting = impl_->waiting();
  local.copies = impl_->migrations.progress();
  local.load = impl_->load.samples();
  local.guests = impl_->health.shared_guests();
  local.alarms = impl_->messenger.alarms();
  if (impl_->is_unwritable()) local.alarms.push_back(impl_->store_probe.alarm(*impl_));
  if (local.active) {
    for (Notice& alarm : impl_->satellites.alarms(state()))
      local.alarms.push_back(std::move(alarm));
  }
  const bool lacks_relay = local.waiting && *local.waiting == notice::waiting_for_relay;
  if (lacks_relay) local.alarms.push_back(notice::alarm_satellite_without_relay(*local.waiting));
  if (const ViewChanged* view = impl_->view()) {
    local.in_view = true;
    for (const GroupMember& member : view->members) local.group.insert(member.node);
  }
  // A satellite without a relay does not even know its own standing.
  if (lacks_relay) local.group.clear();
  return local;
}

std::string Controller::checkpoint() const {
  return encode_checkpoint(*impl_, *impl_);
}

std::unique_ptr<Controller> Controller::restore(std::string_view checkpoint) {
  const NodeIdentity placeholder{NodeId(1), {}, {}, Incarnation(1)};
  auto restored = std::make_unique<Controller>(placeholder, StartingPoint{}, Instant{});
  if (!decode_checkpoint(checkpoint, *restored->impl_, *restored->impl_)) return nullptr;
  return restored;
}

}  // namespace clusterd
