// VmReplica: the journal and the replica disks of one standby VM during one term. Thread-safe.
//
// The threads that call serve() append to the journal. All work on the disks is done by one more
// thread, which exists only while there is such work. Each of its jobs prepares the replica
// (replica_preparation.h), and then either maintains it (replica_writer.h) or activates it
// (replica_activation.h). Nothing is written any more once the object has been destroyed.
#pragma once

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/ports/replication.h"
#include "clusterd/site/delta/data_protocol.h"
#include "clusterd/site/journal/opened_images.h"
#include "clusterd/site/journal/pinned_point.h"
#include "clusterd/site/journal/replica_writer.h"
#include "clusterd/site/journal/retention.h"
#include "resource-agents/block/image/seed.h"
#include "resource-agents/block/job/job_runner.h"

namespace clusterd::site {

class VmReplica;

struct ReceivedPlan {
  std::string name;
  KeptPlan kept;
  std::vector<std::weak_ptr<VmReplica>> replicas;  // they share the plan's part of the journal
};

struct ReplicaServices {
  std::shared_ptr<block::JobRunner> runner;
  std::function<void(ReplicationEvent)> post;
  block::SeedDisks seed;
  std::shared_ptr<const std::atomic<std::uint32_t>> feature_level;  // of the cluster
};

// Waits until `object` has been destroyed. Returns false if the daemon stops first.
[[nodiscard]] bool await_end(const std::weak_ptr<void>& object, const block::JobRunner& runner);
// The reply for a VM that is not in the plan of the request.
[[nodiscard]] DataReply unknown_replica();

class VmReplica : public std::enable_shared_from_this<VmReplica> {
 public:
  // The work begins with update(), but not before `predecessor` has been destroyed.
  VmReplica(ReplicaServices services, const VmId& vm, std::weak_ptr<void> predecessor)
      : services_(std::move(services)), vm_(vm), predecessor_(std::move(predecessor)) {}

  // These five do not block. The VM must be in `plan`.
  [[nodiscard]] bool continues_in(const ReceivedPlan& plan);
  void update(std::shared_ptr<const ReceivedPlan> plan);
  void activate(const RunReplicationTask& task);
  // Checks the preconditions of an activation if that is due. Call it at least once a second.
  void check_if_due();
  // Cancels all work. The destructor releases `hold`.
  void retire(std::shared_ptr<void> hold);

  // As in ReceivingNode. `size` is that of the request on the link.
  [[nodiscard]] DataReply serve(const DataRequest& request, std::size_t size);
  [[nodiscard]] Result<PinnedPoint> pin(std::optional<ClusterTime> time,
                                        const std::function<bool()>& cancelled);

 private:
  using Clock = libvirt::Clock;

  // What the main loop sets, under `control_`.
  struct Orders {
    std::shared_ptr<const ReceivedPlan> plan;
    std::uint64_t definition = 0;  // as in PreparationRequest
    std::vector<RunReplicationTask> tasks;
  };
  // A part for which the journal needs room.
  struct Demand {
    std::uint64_t bytes = 0;
    std::uint64_t largest_delta = 0;  // bytes to which its delta may grow beyond the plan's share
  };

  [[nodiscard]] Orders orders();
  void wake();
  void end_task(const Result<ReplicationTaskEnded>& result);  // the oldest one
  [[nodiscard]] bool ended() const { return retired_ || services_.runner->stopping(); }
  [[nodiscard]] bool is_pinned() const { return pins_.use_count() > 1; }

  // These run on the thread for the disks.
  void work(libvirt::Session& session);
  [[nodiscard]] Result<ReplicaDisks> prepare(const ReplicaJob& job, const Orders& now);
  // Provides what serve() waits for, and applies the deltas that are due.
  [[nodiscard]] Status maintain(const ReplicaJob& job, const ReceivedPlan& plan,
                                ReplicaWriter& writer);
  [[nodiscard]] Status provide_needs(ReplicaWriter& writer, const std::optional<Admission>& delta);
  [[nodiscard]] Result<GoalOutcome> pursue(const DiskGoal& goal, ReplicaWriter& writer);
  // Runs check_activation() for `task`, or for a failover without options if that is null.
  [[nodiscard]] Status check(const ReplicaJob& job, const ReceivedPlan& plan, ReplicaWriter& writer,
                             const RunReplicationTask* task);
  // Runs check() and records its result, if it is due or `has_failed` puts the last one in doubt.
  // Fails only if the journal must be opened again.
  [[nodiscard]] Status rehearse(const ReplicaJob& job, const ReceivedPlan& plan,
                                ReplicaWriter& writer, bool has_failed);

  // The caller of the remaining functions holds `mutex_`.
  [[nodiscard]] DataReply handle(const DataRequest& request);
  [[nodiscard]] DataReply read_hashes(const QueryHashes& query);
  [[nodiscard]] DataReply put(const Orders& now, const PutPart& part);
  [[nodiscard]] std::optional<DataReply> begin_upload(const DeltaManifest& manifest,
                                                      const PointFiles& files);
  // Returns the files that the point of `part` has. Fails if its domain is invalid.
  [[nodiscard]] Result<PointFiles> files_of(const Orders& now, const PutPart& part) const;
  [[nodiscard]] std::optional<DataReply> make_room(const ReceivedPlan& plan, const Demand& demand);
  // Discards the unfinished delta, so that the sender begins a new one.
  [[nodiscard]] DataReply discard_delta(std::string cause);
  [[nodiscard]] bool shrink_journals(const ReceivedPlan& plan, std::uint64_t needed, bool is_full);
  // Returns the bytes that the journal may have: an equal part of the plan's share, or more if the
  // other VMs leave it.
  [[nodiscard]] std::uint64_t own_share(const ReceivedPlan& plan) const;
  // Returns the bytes that the undo deltas up to `last` may have.
  [[nodiscard]] std::uint64_t undo_limit(const ReceivedPlan& plan, std::uint64_t last) const;
  void update_usage(const ReceivedPlan& plan);
  [[nodiscard]] Status commit(const PutPart& part, PointFiles files);
  [[nodiscard]] Status commit_unfinished();
  [[nodiscard]] DataReply await_jobs();
  [[nodiscard]] DataReply reject(DataCode code, std::string message);
  // Returns the next change of the disks or of the history, if one is due.
  [[nodiscard]] std::optional<DiskGoal> due_work(const ReceivedPlan& plan) const;
  // Returns the batch that ends with the delta `last`, unless its undo deltas are known not to fit.
  [[nodiscard]] std::optional<DiskGoal> batch_up_to(const ReceivedPlan& plan,
                                                    std::uint64_t last) const;
  void record_check(const Status& result);
  void publish();

  const ReplicaServices services_;
  const VmId vm_;
  const std::weak_ptr<void> predecessor_;
  const std::shared_ptr<void> pins_ = std::make_shared<char>();
  OpenedImages opened_;  // for the thread that works on the disks

  std::mutex control_;  // taken after mutex_, and never held during I/O
  Orders orders_;
  enum class Thread : std::uint8_t { none, running, woken } thread_ = Thread::none;
  std::shared_ptr<void> hold_;
  std::atomic<bool> retired_{false};
  // The other replicas of the plan use these four to make room.
  std::atomic<std::uint64_t> space_{0};
  std::atomic<bool> can_shrink_{false};
  std::atomic<bool> must_shrink_{false};
  std::atomic<Clock::time_point> retry_at_{};  // after `failure_`
  std::atomic<Clock::time_point> check_at_{};

  std::mutex mutex_;  // guards the rest
  std::condition_variable changed_;
  OpenJournal journal_;
  ReplicaDisks disks_;
  std::uint64_t filtered_for_ = 0;  // the definition of the newest PointFiles::standby
  std::optional<Demand> refused_;   // the sender learns that there is no room before it repeats it
  DiscardBackoff discard_backoff_;
  // The last batch whose undo deltas were too large, with their limit in bytes.
  struct {
    std::uint64_t last = 0;
    std::uint64_t limit = 0;
  } oversized_;
  bool applying_ = false;
  std::string failure_;  // of the last work on the disks
  struct Report {
    std::uint64_t bytes = 0;
    std::optional<VmReplication> posted;
    std::uint64_t checks = 0;  // with `obstacle`, as in VmReplication
    std::optional<DisplayText> obstacle;
    std::optional<Resources> size;  // likewise
    std::set<DiskId> enlarged;      // likewise
  } report_;
};

}  // namespace clusterd::site
