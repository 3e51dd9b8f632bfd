// ReceivingNode: the half of the Replication adapter that receives the deltas of standby VMs, and
// owns their journals and their replica disks (D6).
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/ports/replication.h"
#include "clusterd/site/journal/instant_clock.h"
#include "clusterd/site/journal/pinned_point.h"
#include "resource-agents/block/image/seed.h"
#include "resource-agents/block/job/job_runner.h"

namespace clusterd::site {

class VmReplica;

// Thread-safe. Only serve() and pin() block.
class ReceivingNode {
 public:
  // `post` is called on any thread, also after the destructor. `seed` is called for the plans
  // that name a repository to seed from. Reads the notes of earlier daemons (journal_notes.h).
  ReceivingNode(std::shared_ptr<block::JobRunner> runner,
                std::function<void(ReplicationEvent)> post, block::SeedDisks seed);
  // Cancels all work without waiting for it.
  ~ReceivingNode();
  ReceivingNode(const ReceivingNode&) = delete;
  ReceivingNode& operator=(const ReceivingNode&) = delete;

  // Takes `kept` and `members`, and ignores plans with a storage adapter. Keeps a copy of `hold`
  // until nothing is written any more for the VMs that this call removes.
  void configure(const ConfigureReplication& request, const std::shared_ptr<void>& hold);
  // Takes the feature level of the cluster, which determines the format of the journals.
  void set_feature_level(std::uint32_t level) { *feature_level_ = level; }
  // Activates a replica, and posts exactly one ReplicationTaskEnded.
  void run(const RunReplicationTask& request);

  // Returns the encoded DataReply to a request of the authenticated site `peer`. Accepts any input.
  // Blocks on the storage, and briefly on other work.
  [[nodiscard]] std::string serve(const std::string& peer, std::string_view body);

  // Pins the newest recovery point of a VM that is not later than `time`. Waits until no delta is
  // being applied. Fails if there is no such point, or if `cancelled` returns true.
  [[nodiscard]] Result<PinnedPoint> pin(const VmId& vm, std::optional<ClusterTime> time,
                                        const std::function<bool()>& cancelled);

 private:
  // The last object that this daemon has allowed to write a VM's journal. There is none for a
  // journal that only an earlier daemon has opened.
  struct Writer {
    std::weak_ptr<void> object;
    std::string journal;  // empty: it is being removed
  };

  // The replicas whose activation is checked periodically, by a thread that may outlive this
  // object.
  struct Checked {
    std::mutex mutex;
    std::vector<std::weak_ptr<VmReplica>> replicas;
    bool has_thread = false;
  };

  struct ServedPlan {
    std::string peer;
    Duration instant_every{0};
    InstantClock instants{};
  };

  [[nodiscard]] std::optional<NextInstant> next_instant(const std::string& name);
  [[nodiscard]] std::shared_ptr<VmReplica> find(const VmId& vm);
  void start_checks();
  void remove_journals(const std::map<VmId, std::string>& members,
                       const std::shared_ptr<void>& hold);

  const std::shared_ptr<block::JobRunner> runner_;
  const std::function<void(ReplicationEvent)> post_;
  const block::SeedDisks seed_;
  const std::shared_ptr<std::atomic<std::uint32_t>> feature_level_ =
      std::make_shared<std::atomic<std::uint32_t>>(0);
  std::mutex mutex_;  // never held during I/O
  std::map<std::string, ServedPlan> plans_;
  std::map<VmId, std::shared_ptr<VmReplica>> replicas_;
  std::map<VmId, Writer> writers_;
  const std::shared_ptr<Checked> checked_ = std::make_shared<Checked>();
};

}  // namespace clusterd::site
