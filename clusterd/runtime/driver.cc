#include "clusterd/runtime/driver.h"

#include <fmt/core.h>

#include <algorithm>
#include <span>
#include <utility>

#include "clusterd/codec/record.h"
#include "clusterd/codec/validate.h"
#include "clusterd/codec/wire.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/runtime.h"
#include "clusterd/runtime/sanitize.h"

namespace clusterd {
namespace {

// Effects can produce new inputs. These limits bound one run_pending(), so that a flood does
// not starve the rest of the main loop.
constexpr int kRounds = 8;
constexpr std::size_t kInputsPerRound = 4096;
// A report on 500 VMs has 20 KiB, and takes several milliseconds. A satellite that is catching up
// may have thousands of them queued, and systemd ends a daemon whose loop stalls for 8 s.
constexpr std::size_t kBytesPerTurn = 256 * 1024;
// A message of this size declares about kManyVms VMs.
constexpr std::size_t kLargeMessage = 2 * 1024 * 1024;
constexpr std::size_t kManyVms = 1000;
// Well below the gap between two steps that ViewProtocol takes for a suspension.
constexpr Duration kPendingInterval{250};

bool declares_many_vms(const Effect& effect) {
  const auto* sent = std::get_if<Multicast>(&effect);
  if (sent == nullptr) return false;
  const auto* change = std::get_if<ChangeConfiguration>(&sent->message.body);
  return change != nullptr && change->upsert.vms.size() >= kManyVms;
}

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
      records_(loaded.records),
      record_bytes_(loaded.records < kReplayedPerSnapshot ? 0 : kBytesPerSnapshot),
      controller_(self, std::move(loaded.start), now),
      outbox_(ports.group, self.incarnation),
      now_(now) {
  CLUSTERD_ASSERT(self.kind == NodeKind::voter || ports.links != nullptr);
  if (ports.links != nullptr) open_links(*ports.links, controller_.is_unwritable());
}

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
void Driver::on_stalled() {
  group_inputs_.push(GroupStalled{});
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
  return group_inputs_.empty() && !any_posted_ && !next_turn_;
}

Instant Driver::next_deadline() const {
  if (!idle()) return now_;
  return std::min(controller_.next_deadline(), next_link_deadline());
}

void Driver::run_pending(Instant now) {
  now_ = std::max(now_, now);
  if (next_turn_ && !exited_) std::exchange(next_turn_, nullptr)();
  bool sockets_empty = true;
  turn_bytes_ = 0;
  for (int round = 0; round < kRounds && !is_turn_over(); ++round) {
    sockets_empty = !callbacks_.poll || callbacks_.poll();
    drain();
    const bool is_drained = !exited_ && sockets_empty && idle();
    if (is_drained) expire_links();
    advance_links();
    if (!is_drained) continue;
    step(InputsDrained{});
    if (idle()) break;
  }
  // The controller's deadline does not advance meanwhile, so run_pending() remains due.
  if (!sockets_empty && idle() && now_ - pending_reported_at_ >= kPendingInterval) {
    pending_reported_at_ = now_;
    step(InputsPending{});
  }
  if (exited_) return;
  outbox_.pump();
  cut_snapshot_when_due();
  if (callbacks_.state) callbacks_.state(controller_.state(), controller_.standing());
}

bool Driver::is_turn_over() const {
  return exited_ || next_turn_ || turn_bytes_ >= kBytesPerTurn;
}

// Group inputs take priority over posted events, so that no operation is dispatched in a view that
// is already known to have ended.
void Driver::drain() {
  for (std::size_t n = 0; n < kInputsPerRound && !exited_ && !next_turn_; ++n) {
    if (!group_inputs_.empty()) {
      GroupInput input = group_inputs_.pop();
      const auto* frame = std::get_if<FrameReceived>(&input);
      if (frame != nullptr) turn_bytes_ += frame->bytes.size();
      if (const auto* packet = std::get_if<Packet>(&input)) turn_bytes_ += packet->bytes.size();
      std::visit([this](auto& what) { handle(what); }, input);
      // A poll yields only a few packets, so the posted events still get their turn after those.
      if (frame != nullptr && is_turn_over()) return;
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
  if (relay_) relay_->on_view_change();
  last_view_ = view;
  ++views_;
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
  if (!own) return;
  report_transfer_progress();
  outbox_.on_own_fragment();
}

void Driver::deliver(GroupMember sender, const std::string& bytes) {
  auto decoded = decode(bytes, self_.feature_level);
  if (const auto* error = std::get_if<WireError>(&decoded)) {
    reject(sender.node, name_of(error->fault), error->message());
    return;
  }
  ++counters_.delivered;
  auto& message = std::get<Message>(decoded);
  if (relay_) relay_->on_delivered(sender.node, message, bytes);
  if (auto* snapshot = std::get_if<Snapshot>(&message.body)) {
    // Only a joining node needs the snapshot, which may take megabytes to decode.
    if (controller_.local_view().active || store_too_new_) return;
    return receive_snapshot(sender.node, std::move(*snapshot));
  }
  Digest digest;
  std::string record;
  if (is_log_entry(message.body)) {
    record = encode_record(sender.node, bytes);
    digest = digest_of(record);
  }
  if (bytes.size() < kLargeMessage) {
    return step_with_message(sender, std::move(message), digest, std::move(record));
  }
  next_turn_ = [this, sender, large = std::move(message), digest,
                encoded = std::move(record)]() mutable {
    step_with_message(sender, std::move(large), digest, std::move(encoded));
    end_turn();
  };
}

void Driver::step_with_message(GroupMember sender, Message message, Digest digest,
                               std::string record) {
  record_ = std::move(record);
  before_record_ = controller_.state().position;
  step(Delivered{sender, std::move(message), digest});
  record_.clear();
  if (callbacks_.applied) callbacks_.applied(controller_.state());
}

void Driver::handle_posted(Event& event) {
  sanitize(event);
  if (const auto* request = std::get_if<ClientRequest>(&event)) {
    // Every member would reject the resulting message, so reply now. The sender of the event has
    // checked the content of the XML, on its own thread.
    if (const auto problem = validate(request->request, XmlCheck::size)) {
      ports_.control.reply(request->client,
                           {ReplyCode::rejected, {notice::control_request_invalid(*problem)}});
      return;
    }
    const auto* apply = std::get_if<ApplyConfiguration>(&request->request);
    if (apply != nullptr && apply->upsert.vms.size() >= kManyVms) end_turn();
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
  const bool ends_round = std::holds_alternative<InputsDrained>(event);
  const Effects& effects = controller_.step(now_, std::move(event));
  if (ports_.recorder != nullptr) ports_.recorder->after(effects);
  if (callbacks_.stepped) callbacks_.stepped(controller_.state());
  const auto execute_all = [this](std::span<const Effect> all) {
    for (const Effect& effect : all) {
      if (exited_) return;
      std::visit([this](const auto& what) { execute(what); }, effect);
    }
  };
  // Such a change has just been decided, and encoding it takes long too. The effects stay valid,
  // because no step comes before the next turn.
  const auto large = ends_round ? std::ranges::find_if(effects, declares_many_vms) : effects.end();
  execute_all({effects.begin(), large});
  if (exited_) return;
  if (large != effects.end()) {
    next_turn_ = [this, execute_all, rest = std::span<const Effect>(large, effects.end())] {
      execute_all(rest);
      end_turn();
    };
    return;
  }
  if (ports_.recorder == nullptr || controller_.state().vms.size() < kManyVms) return;
  if (!next_turn_ && ports_.recorder->is_segment_due()) end_turn();
}

// Returns to the main loop after long work. A checkpoint that is due takes the next two turns.
void Driver::end_turn() {
  next_turn_ = [this] {
    if (ports_.recorder == nullptr || !ports_.recorder->is_segment_due()) return;
    next_turn_ = [this, head = ports_.recorder->head_of(controller_)] {
      ports_.recorder->begin_segment(head);
      next_turn_ = [] {};
    };
  };
}

void Driver::execute(const Multicast& effect) {
  if (callbacks_.sending) callbacks_.sending(controller_.state(), effect.message);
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
  if (uplink_) return uplink_->send(encode(message, controller_.state().feature_level));
  const auto content = std::holds_alternative<Snapshot>(message.body) ? Outbox::Content::snapshot
                                                                      : Outbox::Content::other;
  if (!outbox_.send(encode(message, controller_.state().feature_level), content)) {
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
  if (compaction_) compaction_->records.push_back(record_);
  if (relay_) relay_->on_applied(before_record_, record_, now_);
}

void Driver::execute(const SyncLog& effect) {
  ports_.store.sync(effect.upto);
}

void Driver::execute(const KeepDevices& effect) {
  ports_.hypervisor.keep_devices(effect);
}

void Driver::execute(const UpdateDeparture& effect) {
  ports_.hypervisor.update_departure(effect);
}

void Driver::execute(const Protect& effect) {
  ports_.hypervisor.protect(effect.vm);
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
void Driver::execute(const SkipShutdown& effect) {
  ports_.hypervisor.skip_shutdown(effect);
}
void Driver::execute(const DispatchReconfiguration& effect) {
  ports_.hypervisor.reconfigure(effect);
}
void Driver::execute(const ResumeGuest& effect) {
  ports_.hypervisor.resume(effect);
}
void Driver::execute(const SaveDiagnostics& effect) {
  ports_.hypervisor.save_diagnostics(effect);
}
void Driver::execute(const UnblockLibvirt& effect) {
  ports_.hypervisor.unblock(effect);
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
void Driver::execute(const StartSecondary& effect) {
  ports_.hypervisor.start_secondary(effect);
}
void Driver::execute(const ControlPrimary& effect) {
  ports_.hypervisor.control_primary(effect);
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
void Driver::execute(const TrackGuestAddresses& effect) {
  ports_.prober.track_addresses(effect);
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
void Driver::execute(const AcceptRead& effect) {
  ports_.replication->accept(effect);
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
void Driver::execute(const ConfigureRenewer& effect) {
  if (ports_.heartbeat != nullptr) ports_.heartbeat->configure_renewer(effect);
}
void Driver::execute(const TakeCensus& effect) {
  if (ports_.censuses != nullptr) ports_.censuses->take(effect);
}
void Driver::execute(const RunResourceAgent& effect) {
  if (ports_.resources != nullptr) ports_.resources->run(effect);
}
void Driver::execute(const WatchMirror& effect) {
  if (ports_.mirrors != nullptr) ports_.mirrors->watch(effect);
}
void Driver::execute(const RunMirrorAction& effect) {
  if (ports_.mirrors != nullptr) ports_.mirrors->run(effect);
}
void Driver::execute(const RunVolumeJob& effect) {
  if (ports_.volumes != nullptr) ports_.volumes->run(effect);
}
void Driver::execute(const CancelVolumeJob& effect) {
  if (ports_.volumes != nullptr) ports_.volumes->cancel(effect);
}
void Driver::execute(const ConcludeMove& effect) {
  if (ports_.volumes != nullptr) ports_.volumes->conclude(effect);
}
void Driver::execute(const SurveyVolumes& effect) {
  if (ports_.volumes != nullptr) ports_.volumes->survey(effect);
}
void Driver::execute(const GuardDevices& effect) {
  if (ports_.volumes != nullptr) ports_.volumes->guard(effect);
}
void Driver::execute(const CheckPool& effect) {
  if (ports_.volumes != nullptr) ports_.volumes->check(effect);
}
void Driver::execute(const Inspect& effect) {
  if (ports_.volumes != nullptr) ports_.volumes->inspect(effect);
}
void Driver::execute(const ConfigureSiteLink& effect) {
  if (ports_.site_link != nullptr) ports_.site_link->configure(effect);
}
void Driver::execute(const PublishSiteView& effect) {
  if (ports_.site_link != nullptr) ports_.site_link->publish(effect);
}
void Driver::execute(const CreateSiteCertificate& effect) {
  if (ports_.site_link != nullptr) ports_.site_link->create_certificate(effect);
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
void Driver::execute(const CheckRepository& effect) {
  if (ports_.backups != nullptr) ports_.backups->check(effect);
}
void Driver::execute(const RemoveBitmaps& effect) {
  if (ports_.backups != nullptr) ports_.backups->remove_bitmaps(effect);
}
void Driver::execute(const CheckResources& effect) {
  if (ports_.checker != nullptr) ports_.checker->check(effect);
}
void Driver::execute(const SetLoadInterval& effect) {
  if (ports_.load != nullptr) ports_.load->set_interval(effect);
}
void Driver::execute(const WatchDisks& effect) {
  if (ports_.disks != nullptr) ports_.disks->watch(effect);
}
void Driver::execute(const UnwatchDisks& effect) {
  if (ports_.disks != nullptr) ports_.disks->unwatch(effect);
}
void Driver::execute(const WatchNfsClient& effect) {
  if (ports_.disks != nullptr) ports_.disks->watch_nfs(effect);
}
void Driver::execute(const ReleaseNfsOwner& effect) {
  if (ports_.disks != nullptr) ports_.disks->release_nfs(effect);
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
