#include "clusterd/site/storage/mirrored_vms.h"

#include <algorithm>
#include <atomic>
#include <mutex>
#include <thread>
#include <utility>

#include "clusterd/domain/running_devices.h"
#include "clusterd/site/storage/storage_adapter.h"
#include "resource-agents/block/guest/active_domain.h"

namespace clusterd::site {
namespace {

constexpr Duration kMirrorTick{200};
constexpr Duration kMirrorRetryPause{1000};
constexpr Duration kLongestMirrorCycle{20000};  // for a standby, whose cycle only asks
constexpr Duration kMirrorTaskTimeout{60000};   // then the engine shows the error, and retries

struct MirrorWork {
  std::string plan;
  std::string adapter;
  Duration rpo{0};
  PlanGeneration generation;
  ReplicatedVm vm;
  std::optional<KeptVm> replica;  // nullopt at the owner

  friend bool operator==(const MirrorWork&, const MirrorWork&) = default;
};

std::map<VmId, MirrorWork> mirror_work_of(const ConfigureReplication& request) {
  std::map<VmId, MirrorWork> work;
  for (const auto& [name, plan] : request.sent) {
    const RecoveryPlan& declared = plan.declaration;
    if (declared.storage_adapter.empty()) continue;
    for (const auto& [id, sent] : plan.vms) {
      work[id] = {name, declared.storage_adapter, declared.rpo, plan.generation, sent.vm, {}};
    }
  }
  for (const auto& [name, plan] : request.kept) {
    const RecoveryPlan& declared = plan.declaration;
    if (declared.storage_adapter.empty()) continue;
    for (const auto& [id, kept] : plan.vms) {
      work[id] = {name, declared.storage_adapter, declared.rpo, plan.generation, kept.vm, kept};
    }
  }
  return work;
}

}  // namespace

class MirroredVms::Worker {
 public:
  Worker(const MirroredVms& owner, VmId id, MirrorWork work)
      : runner_(owner.runner_),
        post_(owner.post_),
        id_(id),
        work_(std::move(work)),
        turn_(owner.turns_.at(id)) {
    observed_.generation = work_.generation;
  }

  ~Worker() {
    if (task_) post_(ReplicationTaskEnded{task_->task, "the replication of the VM has changed"});
  }

  [[nodiscard]] const MirrorWork& work() const { return work_; }

  void retire(std::shared_ptr<void> hold) {
    const std::lock_guard lock(mutex_);
    hold_ = std::move(hold);
    retired_ = true;
  }

  void add(const RunReplicationTask& task) {
    const std::lock_guard lock(mutex_);
    task_ = task;
  }

  void run(libvirt::Session& session) {
    const std::lock_guard turn(*turn_);
    const Duration third = work_.rpo / 3;
    const Duration cycle = work_.replica ? std::min(third, kLongestMirrorCycle) : third;
    for (auto next = libvirt::Clock::now(); !cancelled();
         std::this_thread::sleep_for(kMirrorTick)) {
      if (!activated_ && libvirt::Clock::now() >= next) {
        const auto begun = libvirt::Clock::now();
        const Status done = with_adapter(session, [this](auto&... all) { return observe(all...); });
        next = begun + (done ? cycle : std::min(cycle, kLongestMirrorCycle));
        report(done);
      }
      std::unique_lock lock(mutex_);
      const auto task = std::exchange(task_, std::nullopt);
      lock.unlock();
      if (!task) continue;
      const Status done =
          with_adapter(session, [&](auto&... all) { return perform(*task, all...); });
      post_(ReplicationTaskEnded{
          task->task, done ? std::nullopt : std::optional(done.error().message), observed_.newest});
    }
  }

  void report(const Status& done) {
    observed_.error = done ? "" : done.error().message;
    // The adapter has no dry run of a promotion, but its status opens the same disks.
    if (work_.replica) {
      ++observed_.checks;
      observed_.obstacle = done ? std::nullopt : std::optional(observed_.error);
    }
    if (!cancelled() && std::exchange(posted_, observed_) != observed_) {
      post_(ReplicationObserved{id_, observed_});
    }
  }

 private:
  using Step = std::function<Status(const block::JobContext&, const StorageAdapter&)>;

  [[nodiscard]] bool cancelled() const { return retired_ || runner_->stopping(); }

  Status with_adapter(libvirt::Session& session, const Step& step) {
    const auto xml = domain::apply_changes(work_.vm.xml, work_.vm.changes);
    if (!xml) return xml.error();
    const auto running =
        work_.replica ? Result<std::string>(std::string()) : block::running_xml(session, id_);
    if (!running) return running.error();
    Status done = ok_status();
    const Status ran = runner_->run_job(
        session, [this] { return cancelled(); },
        [&](block::JobContext& context) {
          const auto adapter =
              StorageAdapter::open(context, {work_.adapter, work_.plan, work_.vm.name, xml.value(),
                                             !work_.replica, running.value()});
          done = adapter ? step(context, adapter.value()) : adapter.error();
        });
    return ran ? done : ran;
  }

  // Returns the action that precedes `status` in this cycle, or nullptr.
  [[nodiscard]] const char* cycle_action() const {
    if (!work_.replica) return "snapshot";
    if (!work_.replica->receives || observed_.newest) return nullptr;
    switch (work_.replica->origin) {
      case ReplicaOrigin::handed_over:
        return "demote";
      case ReplicaOrigin::reprotected:
        return "resync";
      case ReplicaOrigin::created:
        break;
    }
    return nullptr;
  }

  Status observe(const block::JobContext& context, const StorageAdapter& adapter) {
    if (const char* action = cycle_action()) {
      if (const auto done = adapter.call(context, action); !done) return done.error();
    }
    const auto status = adapter.call(context, "status");
    if (!status) return status.error();
    // The storage may pass through a state without a time, which is newer than the last point.
    if (status.value().point) observed_.newest = status.value().point;
    if (!observed_.newest && work_.replica && work_.replica->origin == ReplicaOrigin::handed_over) {
      observed_.newest = work_.replica->since;
    }
    observed_.oldest = work_.replica ? observed_.newest : std::nullopt;
    return ok_status();
  }

  Status repeat(const std::function<Status()>& attempt) const {
    const auto deadline = libvirt::Clock::now() + kMirrorTaskTimeout;
    Status done = attempt();
    for (auto next = libvirt::Clock::now() + kMirrorRetryPause;
         !done && !cancelled() && next < deadline; std::this_thread::sleep_for(kMirrorTick)) {
      if (libvirt::Clock::now() < next) continue;
      done = attempt();
      next = libvirt::Clock::now() + kMirrorRetryPause;
    }
    return done;
  }

  Status perform(const RunReplicationTask& task, const block::JobContext& context,
                 const StorageAdapter& adapter) {
    if (task.kind == ReplicationTaskKind::final_delta) return flush(context, adapter);
    if (task.point) return Error{"a storage adapter has only the newest recovery point"};
    // Even a promotion that fails may have had an effect, which no later cycle may undo.
    activated_ = true;
    const auto promote = [&]() -> Status {
      const auto done = adapter.call(context, "promote", !task.planned);
      return done ? ok_status() : done.error();
    };
    // The other site demotes its disks only after the handover.
    return task.planned ? repeat(promote) : promote();
  }

  Status flush(const block::JobContext& context, const StorageAdapter& adapter) const {
    const auto last = adapter.call(context, "snapshot");
    if (!last) return last.error();
    if (!last.value().point) return Error{"the reply to `snapshot` lacks point_time_ms"};
    return repeat([&]() -> Status {
      const auto status = adapter.call(context, "status");
      if (!status) return status.error();
      if (status.value().point >= last.value().point) return ok_status();
      return Error{"the storage of the other site does not have the last writes yet"};
    });
  }

  const std::shared_ptr<block::JobRunner> runner_;
  const std::function<void(ReplicationEvent)> post_;
  const VmId id_;
  const MirrorWork work_;
  const std::shared_ptr<std::mutex> turn_;  // the workers of one VM run one after the other
  std::atomic<bool> retired_{false};
  std::mutex mutex_;  // guards the next two
  std::shared_ptr<void> hold_;
  std::optional<RunReplicationTask> task_;
  VmReplication observed_;
  std::optional<VmReplication> posted_;
  bool activated_ = false;
};

MirroredVms::MirroredVms(std::shared_ptr<block::JobRunner> runner,
                         std::function<void(ReplicationEvent)> post)
    : runner_(std::move(runner)), post_(std::move(post)) {}

void MirroredVms::configure(const ConfigureReplication& request,
                            const std::shared_ptr<void>& hold) {
  auto earlier = std::exchange(workers_, {});
  for (auto& [id, work] : mirror_work_of(request)) {
    const auto found = earlier.find(id);
    if (found != earlier.end() && found->second->work() == work) {
      workers_.insert(earlier.extract(found));
      continue;
    }
    turns_.try_emplace(id, std::make_shared<std::mutex>());
    const auto worker = std::make_shared<Worker>(*this, id, std::move(work));
    const Status started =
        runner_->start([worker](libvirt::Session& session) { worker->run(session); });
    if (started) {
      workers_[id] = worker;
    } else {
      worker->report(started);
    }
  }
  for (const auto& [id, worker] : earlier) worker->retire(hold);
}

bool MirroredVms::run(const RunReplicationTask& request) {
  const auto worker = workers_.find(request.vm);
  if (worker != workers_.end()) worker->second->add(request);
  return worker != workers_.end();
}

}  // namespace clusterd::site
