#include "clusterd/runtime/driver.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "clusterd/codec/record.h"
#include "clusterd/codec/snapshot.h"
#include "clusterd/codec/validate.h"
#include "clusterd/codec/wire.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/runtime.h"
#include "clusterd/runtime/sanitize.h"

namespace clusterd {
namespace {

// Effects can produce new inputs. These two limits bound one run_pending(), so that a flood does
// not starve the rest of the main loop.
constexpr int kRounds = 8;
constexpr std::size_t kInputsPerRound = 4096;

std::string log_text(const Notice& line) {
  return fmt::format("{} [{}]", render(line), line.code());
}

}  // namespace

Driver::Driver(const NodeIdentity& self, Loaded loaded, DriverPorts ports,
               DriverCallbacks callbacks, Instant now)
    : self_(self),
      ports_(ports),
      callbacks_(std::move(callbacks)),
      store_in_use_(loaded.start.condition == StoreCondition::intact),
      store_too_new_(loaded.too_new),
      records_(loaded.records < kReplayedPerSnapshot ? loaded.records : kRecordsPerSnapshot),
      controller_(self, std::move(loaded.start), now),
      outbox_(ports.group, self.incarnation),
      now_(now) {}

// ---- inputs ----------------------------------------------------------------------------------

void Driver::on_view(const ViewChanged& view) {
  group_inputs_.push(view);
}
void Driver::on_quorum(const QuorumChanged& quorum) {
  group_inputs_.push(quorum);
}
void Driver::on_silent(const FlatSet<NodeId>& nodes) {
  group_inputs_.push(PeersSilent{nodes});
}
void Driver::on_message(GroupMember sender, std::string_view bytes) {
  group_inputs_.push(Packet{sender, std::string(bytes)});
}
void Driver::on_lost(const std::string& reason) {
  group_inputs_.push(Lost{reason});
}
void Driver::on_writable() {
  group_inputs_.push(Writable{});
}

void Driver::post(Event event) {
  {
    const std::lock_guard<std::mutex> lock(posted_mutex_);
    posted_.push(std::move(event));
    any_posted_ = true;
  }
  if (callbacks_.wake) callbacks_.wake();
}

bool Driver::idle() const {
  return group_inputs_.empty() && !any_posted_;
}

Instant Driver::next_deadline() const {
  if (!idle()) return now_;
  return controller_.next_deadline();
}

void Driver::run_pending(Instant now) {
  now_ = std::max(now_, now);
  for (int round = 0; round < kRounds && !exited_; ++round) {
    const bool sockets_empty = !callbacks_.poll || callbacks_.poll();
    drain();
    if (exited_ || !sockets_empty || !idle()) continue;
    step(InputsDrained{});
    if (idle()) break;
  }
  if (exited_) return;
  outbox_.pump();
  cut_snapshot_when_due();
  if (callbacks_.state) callbacks_.state(controller_.state(), controller_.local_view());
}

// Group inputs take priority over posted events, so that no operation is dispatched in a view that
// is already known to have ended.
void Driver::drain() {
  for (std::size_t n = 0; n < kInputsPerRound && !exited_; ++n) {
    if (!group_inputs_.empty()) {
      GroupInput input = group_inputs_.pop();
      std::visit([this](auto& what) { handle(what); }, input);
      continue;
    }
    if (!any_posted_) return;
    std::unique_lock<std::mutex> lock(posted_mutex_);
    Event event = posted_.pop();
    any_posted_ = !posted_.empty();
    lock.unlock();
    handle_posted(event);
  }
}

void Driver::handle(ViewChanged& view) {
  reassembly_.reset();
  outbox_.drop_all();
  last_view_ = view;
  step(std::move(view));
}

void Driver::handle(QuorumChanged& quorum) {
  last_view_.quorum = quorum.quorum;
  step(std::move(quorum));
}

void Driver::handle(PeersSilent& silent) {
  step(std::move(silent));
}

void Driver::handle(Writable&) {
  outbox_.on_writable();
}

// Without Corosync, this node is alone and has no quorum.
void Driver::handle(Lost& lost) {
  log(notice::corosync_connection_lost(lost.reason));
  if (last_view_.members.empty()) return;
  ViewChanged alone = last_view_;
  std::erase_if(alone.members, [this](const GroupMember& m) { return m.node != self_.node; });
  alone.ring = {self_.node};
  alone.quorum.quorate = false;
  alone.quorum.device_votes = 0;
  step(PeersSilent{});  // the state of the links is now unknown
  handle(alone);
}

void Driver::handle(Packet& packet) {
  if (!is_fragment(packet.bytes)) {
    deliver(packet.sender, packet.bytes);
    return;
  }
  auto decoded = decode_fragment(packet.bytes);
  if (const auto* error = std::get_if<WireError>(&decoded)) {
    reject(packet.sender.node, name_of(error->fault), error->message());
    return;
  }
  auto& fragment = std::get<Fragment>(decoded);
  const bool own = packet.sender.node == self_.node && fragment.incarnation == self_.incarnation;
  auto outcome = reassembly_.add(packet.sender, std::move(fragment));
  if (const auto* rejected = std::get_if<Reassembly::Rejected>(&outcome)) {
    reject(packet.sender.node, "fragment", rejected->reason);
  } else if (const auto* whole = std::get_if<std::string>(&outcome)) {
    deliver(packet.sender, *whole);
  }
  if (own) outbox_.on_own_fragment();
}

void Driver::deliver(GroupMember sender, const std::string& bytes) {
  auto decoded = decode(bytes, self_.feature_level);
  if (const auto* error = std::get_if<WireError>(&decoded)) {
    reject(sender.node, name_of(error->fault), error->message());
    return;
  }
  ++counters_.delivered;
  auto& message = std::get<Message>(decoded);
  if (const auto* snapshot = std::get_if<Snapshot>(&message.body)) {
    // Only a joining node needs the snapshot, which may take megabytes to decode.
    if (controller_.local_view().active || store_too_new_) return;
    auto state = decode_state(snapshot->state, self_.feature_level);
    if (const auto* error = std::get_if<WireError>(&state)) {
      reject(sender.node, "snapshot", "snapshot: " + error->message());
      return;
    }
    step(SnapshotArrived{snapshot->mark, std::move(std::get<ClusterState>(state))});
    return;
  }
  Digest digest;
  if (is_log_entry(message.body)) {
    record_ = encode_record(sender.node, bytes);
    digest = digest_of(record_);
  }
  step(Delivered{sender, std::move(message), digest});
  record_.clear();
  if (callbacks_.applied) callbacks_.applied(controller_.state());
}

void Driver::handle_posted(Event& event) {
  sanitize(event);
  if (const auto* request = std::get_if<ClientRequest>(&event)) {
    // Every member would reject the resulting message, so reply now.
    if (const auto problem = validate(request->request)) {
      ports_.control.reply(request->client,
                           {ReplyCode::rejected, {notice::control_request_invalid(*problem)}});
      return;
    }
  }
  step(std::move(event));
}

void Driver::reject(NodeId sender, std::string_view kind, const std::string& detail) {
  count_rejected(sender, kind);
  step(MessageRejected{sender, detail});
}

void Driver::count_rejected(NodeId sender, std::string_view kind) {
  ++counters_.rejected;
  if (callbacks_.rejected) callbacks_.rejected(sender, kind);
}

// ---- effects ---------------------------------------------------------------------------------

void Driver::step(Event&& event) {
  if (exited_) return;
  ++counters_.steps;
  if (ports_.recorder != nullptr) ports_.recorder->before(controller_, now_, event);
  const Effects& effects = controller_.step(now_, std::move(event));
  if (ports_.recorder != nullptr) ports_.recorder->after(effects);
  for (const Effect& effect : effects) {
    if (exited_) return;
    std::visit([this](const auto& what) { execute(what); }, effect);
  }
}

void Driver::execute(const Multicast& effect) {
  send(effect.message);
}

void Driver::send(const Message& message) {
  if (const auto problem = validate(message)) {
    // Every member would reject it, including this one.
    log(notice::own_message_invalid(*problem));
    count_rejected(self_.node, "own");
    return;
  }
  ++counters_.sent;
  if (!outbox_.send(encode(message, controller_.state().feature_level))) {
    fail(notice::outbox_overflow());
  }
}

void Driver::execute(const AppendToLog&) {
  CLUSTERD_ASSERT(!record_.empty());
  if (const Status status = ports_.store.append(record_); !status) {
    fail(notice::log_append_failed(status.error().message));
    return;
  }
  ++records_;
  record_bytes_ += record_.size();
}

void Driver::execute(const SyncLog& effect) {
  ports_.store.sync(effect.upto);
}

void Driver::execute(const InstallState& effect) {
  install(effect.upto);
}

void Driver::execute(const MoveStateAside&) {
  if (const Status status = ports_.store.move_aside(encode_state(controller_.state())); !status) {
    log(notice::state_move_aside_failed(status.error().message));
  }
}

// Returns the encoded state. If no daemon could decode it, logs that, counts it as a rejected
// message and returns nullopt.
std::optional<std::string> Driver::readable_snapshot() {
  std::string snapshot = encode_state(controller_.state());
  const auto decoded = decode_state(snapshot);
  const auto* error = std::get_if<WireError>(&decoded);
  if (error == nullptr) return snapshot;
  log(notice::snapshot_unreadable(Bytes{snapshot.size()}, error->message()));
  count_rejected(self_.node, "snapshot");
  return std::nullopt;
}

void Driver::install(std::optional<LogIndex> upto) {
  const std::optional<std::string> snapshot = readable_snapshot();
  if (!snapshot) {
    if (upto) return fail(notice::state_write_unreadable());
    // The previous snapshot and the log still hold the state. Retry when the next one is due.
    records_ = 0;
    record_bytes_ = 0;
    return;
  }
  const Status status = ports_.store.install(*snapshot, upto);
  if (!status) return fail(notice::state_write_failed(status.error().message));
  store_in_use_ = true;
  records_ = 0;
  record_bytes_ = 0;
  ++counters_.snapshots_written;
  if (callbacks_.alive) callbacks_.alive();
}

void Driver::cut_snapshot_when_due() {
  if (!store_in_use_) return;
  if (records_ < kRecordsPerSnapshot && record_bytes_ < kBytesPerSnapshot) return;
  if (idle()) install(std::nullopt);
}

void Driver::execute(const SendSnapshot& effect) {
  std::optional<std::string> snapshot = readable_snapshot();
  if (!snapshot) return;
  send(Message{controller_.state().position.epoch, self_.incarnation,
               controller_.cluster_time(now_), Snapshot{effect.mark, std::move(*snapshot)}});
}

// Unless the libvirt hook guards the VM, a second copy could be started outside the cluster. The
// daemon therefore exits rather than acknowledge the entry that declares the VM.
void Driver::execute(const KeepDevices& effect) {
  ports_.hypervisor.keep_devices(effect);
}

void Driver::execute(const Protect& effect) {
  if (const Status status = ports_.hypervisor.protect(effect.vm); !status) {
    fail(notice::hook_registration_failed(effect.vm.str(), status.error().message));
  }
  if (callbacks_.alive) callbacks_.alive();
}

void Driver::execute(const CaptureFirmware& effect) {
  ports_.hypervisor.capture_firmware(effect);
}
void Driver::execute(const ForgetFirmware& effect) {
  ports_.hypervisor.forget_firmware(effect);
}
void Driver::execute(const DispatchStart& effect) {
  ports_.hypervisor.start(effect);
}
void Driver::execute(const DispatchStop& effect) {
  ports_.hypervisor.stop(effect);
}
void Driver::execute(const ResumeGuest& effect) {
  ports_.hypervisor.resume(effect);
}
void Driver::execute(const DispatchMigration& effect) {
  ports_.hypervisor.migrate(effect);
}
void Driver::execute(const CancelMigration& effect) {
  ports_.hypervisor.cancel(effect);
}
void Driver::execute(const FinishMigration& effect) {
  ports_.hypervisor.finish_migration(effect);
}

void Driver::execute(const AdmitMigration& effect) {
  if (const Status status = ports_.hypervisor.admit(effect); !status) {
    log(notice::incoming_migration_grant_failed(effect.vm.str(), status.error().message));
  }
}

void Driver::execute(const RevokeAndQuery& effect) {
  ports_.hypervisor.revoke_and_query(effect);
}
void Driver::execute(const QueryDomain& effect) {
  ports_.hypervisor.query(effect);
}
void Driver::execute(const ListDomains& effect) {
  ports_.hypervisor.list(effect);
}
void Driver::execute(const DispatchPower& effect) {
  ports_.fencer.operate(effect);
}
void Driver::execute(const CancelPower& effect) {
  ports_.fencer.cancel(effect.op);
}
void Driver::execute(const RunFenceTest& effect) {
  ports_.fencer.test(effect);
}
void Driver::execute(const Reply& effect) {
  ports_.control.reply(effect.client, effect.reply);
}
void Driver::execute(const WatchGuest& effect) {
  ports_.prober.watch(effect);
}
void Driver::execute(const UnwatchGuest& effect) {
  ports_.prober.unwatch(effect);
}
void Driver::execute(const RunSiteTest& effect) {
  ports_.replication->run_test(effect);
}
void Driver::execute(const EndSiteTest& effect) {
  ports_.replication->end_test(effect);
}
void Driver::execute(const RunInGuest& effect) {
  ports_.prober.run(effect);
}
void Driver::execute(const RepairGuest& effect) {
  ports_.prober.repair(effect);
}
void Driver::execute(const ExcludeFromProbes& effect) {
  ports_.prober.exclude(effect);
}
void Driver::execute(const RenewWatchdog& effect) {
  if (ports_.watchdog != nullptr) ports_.watchdog->renew(effect);
}
void Driver::execute(const CloseWatchdog&) {
  if (ports_.watchdog != nullptr) ports_.watchdog->close();
}
void Driver::execute(const ConfigureHeartbeat& effect) {
  if (ports_.heartbeat != nullptr) ports_.heartbeat->configure(effect);
}
void Driver::execute(const RunResourceAgent& effect) {
  if (ports_.resources != nullptr) ports_.resources->run(effect);
}
void Driver::execute(const ConfigureSiteLink& effect) {
  if (ports_.site_link != nullptr) ports_.site_link->configure(effect);
}
void Driver::execute(const PublishSiteView& effect) {
  if (ports_.site_link != nullptr) ports_.site_link->publish(effect);
}
void Driver::execute(const ConfigureReplication& effect) {
  if (ports_.replication != nullptr) ports_.replication->configure(effect);
}
void Driver::execute(const RunReplicationTask& effect) {
  if (ports_.replication != nullptr) ports_.replication->run(effect);
}
void Driver::execute(const RunBackupJob& effect) {
  if (ports_.backups != nullptr) ports_.backups->run(effect);
}
void Driver::execute(const CancelBackupJob& effect) {
  if (ports_.backups != nullptr) ports_.backups->cancel(effect);
}
void Driver::execute(const SealPoint& effect) {
  if (ports_.backups != nullptr) ports_.backups->seal(effect);
}
void Driver::execute(const ThawGuest& effect) {
  if (ports_.backups != nullptr) ports_.backups->thaw(effect);
}
void Driver::execute(const CleanUpBackups& effect) {
  if (ports_.backups != nullptr) ports_.backups->clean_up(effect);
}
void Driver::execute(const CheckResources& effect) {
  if (ports_.checker != nullptr) ports_.checker->check(effect);
}
void Driver::execute(const WatchDisks& effect) {
  if (ports_.disks != nullptr) ports_.disks->watch(effect);
}
void Driver::execute(const UnwatchDisks& effect) {
  if (ports_.disks != nullptr) ports_.disks->unwatch(effect);
}
void Driver::execute(const ReleaseLocks& effect) {
  if (ports_.disks != nullptr) ports_.disks->release(effect);
}
void Driver::execute(const LogLine& effect) {
  log(effect.notice);
}

void Driver::execute(const Exit& effect) {
  if (effect.renew_boot && callbacks_.renew_boot) {
    if (const Status renewed = callbacks_.renew_boot(); !renewed) {
      log(notice::boot_renewal_failed(renewed.error().message));
      return;
    }
  }
  exited_ = true;
  if (callbacks_.exit) callbacks_.exit(effect.code, log_text(effect.reason));
}

void Driver::fail(Notice reason) {
  execute(Exit{1, std::move(reason)});
}

void Driver::log(const Notice& line) {
  if (callbacks_.log) callbacks_.log(log_text(line));
}

}  // namespace clusterd
