// The part of Driver that saves, sends and receives snapshots. Their cost grows with the state, so
// a member that others wait for only copies its state, and encodes the copy in the background.
#include <algorithm>
#include <utility>

#include "clusterd/codec/snapshot.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/runtime.h"
#include "clusterd/runtime/driver.h"

namespace clusterd {
namespace {

// Returns the encoded state, or the reason why no daemon could decode it.
std::variant<std::string, Notice> readable_snapshot(const ClusterState& state) {
  std::string snapshot = encode_state(state);
  // The declarations of the VMs were decoded and validated when they arrived. A second, unshared
  // copy of them would double the daemon's memory.
  ClusterState rest = state;
  rest.config.vms.clear();
  rest.config.domain_xml.clear();
  const auto decoded = snapshot.size() > limits::kSnapshot ? decode_state(snapshot)
                                                           : decode_state(encode_state(rest));
  const auto* error = std::get_if<WireError>(&decoded);
  if (error == nullptr) return snapshot;
  return notice::snapshot_unreadable(Bytes{snapshot.size()}, error->message());
}

}  // namespace

// The result waits among the inputs, so that it is used with the current time and view.
void Driver::run_in_background(BackgroundJob job) {
  if (!callbacks_.background) return job()();
  callbacks_.background([this, job = std::move(job)]() -> std::function<void()> {
    return [this, finish = job()]() mutable { group_inputs_.push(JobEnded{std::move(finish)}); };
  });
}

void Driver::encode_in_background(std::function<void(std::optional<std::string>)> then) {
  auto copy = std::make_shared<const ClusterState>(controller_.state());
  run_in_background([this, copy = std::move(copy), then = std::move(then)]() mutable {
    auto encoded = readable_snapshot(*std::exchange(copy, nullptr));
    return
        [this, encoded = std::move(encoded), then]() mutable { then(accept(std::move(encoded))); };
  });
}

// An unreadable snapshot is logged, and counted as a rejected message.
std::optional<std::string> Driver::accept(std::variant<std::string, Notice> encoded) {
  if (auto* snapshot = std::get_if<std::string>(&encoded)) return std::move(*snapshot);
  log(std::get<Notice>(encoded));
  count_rejected(self_.node, "snapshot");
  return std::nullopt;
}

// This blocks, because the controller treats the state as durable at once. It happens only when a
// cluster is created and when this node joins, so no member waits for it (R12).
void Driver::execute(const InstallState& effect) {
  const std::optional<std::string> snapshot = accept(readable_snapshot(controller_.state()));
  if (!snapshot) return fail(notice::state_write_unreadable());
  const Status status = ports_.store.install(*snapshot, effect.upto);
  if (!status) return fail(notice::state_write_failed(status.error().message));
  store_in_use_ = true;
  compaction_.reset();  // its copy belongs to the replaced state
  records_ = 0;
  record_bytes_ = 0;
  ++counters_.snapshots_written;
  if (callbacks_.alive) callbacks_.alive();
}

void Driver::execute(const MoveStateAside&) {
  if (const Status status = ports_.store.move_aside(encode_state(controller_.state())); !status) {
    log(notice::state_move_aside_failed(status.error().message));
  }
}

void Driver::execute(const ProbeStore&) {
  run_in_background([this, &store = ports_.store] {
    const auto stored = read_store(store);
    return [this, problem = stored ? stored.value().write_problem : stored.error().message] {
      post(StoreSynced{LogIndex{}, problem.empty(), problem});
    };
  });
}

void Driver::cut_snapshot_when_due() {
  if (!store_in_use_ || compaction_ || !idle()) return;
  const std::size_t due =
      std::max(kRecordsPerSnapshot, kRecordsPerVm * controller_.state().vms.size());
  if (records_ < due && record_bytes_ < kBytesPerSnapshot) return;
  records_ = 0;
  record_bytes_ = 0;
  compaction_ = std::make_shared<Compaction>();
  encode_in_background([this, begun = compaction_](std::optional<std::string> snapshot) {
    if (compaction_ != begun) return;
    compaction_.reset();
    // The previous snapshot and the log still hold the state. Retry when the next one is due.
    if (!snapshot) return;
    const Status status = ports_.store.compact(std::move(*snapshot), begun->records);
    if (!status) return fail(notice::state_write_failed(status.error().message));
    ++counters_.snapshots_written;
  });
}

void Driver::execute(const SendSnapshot& effect) {
  encode_in_background([this, mark = effect.mark, view = views_](std::optional<std::string> bytes) {
    if (!bytes || view != views_) return;  // a membership change cancels the transfer
    send(Message{controller_.state().position.epoch, self_.incarnation,
                 controller_.cluster_time(now_), Snapshot{mark, std::move(*bytes)}});
  });
}

void Driver::report_transfer_progress() {
  constexpr Duration kInterval{1000};
  if (!outbox_.has_snapshot() || now_ - progress_reported_at_ < kInterval) return;
  progress_reported_at_ = now_;
  step(SnapshotProgressed{});
}

// Meanwhile the controller buffers the entries after the barrier. It ignores the snapshot if the
// view has changed or another barrier has followed.
void Driver::receive_snapshot(NodeId sender, Snapshot snapshot) {
  run_in_background([this, sender, known = self_.feature_level, snapshot = std::move(snapshot)] {
    auto decoded = decode_state(snapshot.state, known);
    return [this, sender, mark = snapshot.mark, decoded = std::move(decoded)]() mutable {
      if (const auto* error = std::get_if<WireError>(&decoded)) {
        return reject(sender, "snapshot", "snapshot: " + error->message());
      }
      step(SnapshotArrived{mark, std::move(std::get<ClusterState>(decoded))});
    };
  });
}

}  // namespace clusterd
