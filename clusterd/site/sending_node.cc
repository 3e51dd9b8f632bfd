#include "clusterd/site/sending_node.h"

#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <mutex>
#include <optional>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/site/replica_client.h"
#include "clusterd/site/sender/delta_sender.h"
#include "clusterd/site/sender/domain_source.h"

namespace clusterd::site {
namespace {

constexpr int kCyclesPerRpo = 3;
constexpr std::uint64_t kMaxRoundBytes = 256U << 20;
constexpr Duration kFirstRetryPause{250};
constexpr Duration kLongestRetryPause{5000};
constexpr Duration kLongestRereadPause{30'000};  // when deltas are packed, but not accepted
constexpr Duration kStoppedVmDelay{500};  // a switchover asks for its final delta within this time
// The longest time that each site reads for a slice of the check. While the check is behind, the
// cycles of a plan with a long RPO have pauses of this length.
constexpr Duration kLongestSliceTime{10'000};
// The acceptance of a read needs a log entry. The stopped VMs ask for it at the same instants,
// which are at most this far apart, so that they share one.
constexpr Duration kLongestAcceptanceStep{1000};
constexpr int kAcceptanceStepsPerPeriod = 5;
constexpr Duration kStopPoll{1000};

// A thread is replaced when any of this changes.
struct SendingWork {
  std::string plan;
  PlanGeneration generation;
  std::string site;
  PeerSite peer;
  Duration period{0};
  SentVm sent;
  Duration compare_every{0};
  Duration instant_every{0};

  friend bool operator==(const SendingWork&, const SendingWork&) = default;
};

SendingWork work_of(const std::string& name, const SentPlan& plan, const PeerSite& peer,
                    SentVm sent) {
  // A new declaration of an active VM must not disturb a transfer; see SendingThread::describe().
  if (sent.active) sent = {{sent.vm.name, "", {}, {}}, true, sent.run, sent.changed_blocks};
  PeerSite reached{{}, peer.credentials};
  reached.declaration.addresses = peer.declaration.addresses;
  return {name,
          plan.generation,
          plan.declaration.site,
          reached,
          plan.declaration.rpo / kCyclesPerRpo,
          sent,
          plan.declaration.compare_every,
          plan.declaration.instant_every};
}

}  // namespace

// The cycles of one VM. The main loop calls the public functions, except for run().
class SendingThread {
 public:
  SendingThread(VmId vm, SendingWork work, std::shared_ptr<block::JobRunner> runner,
                std::function<void(ReplicationEvent)> post, const SendingThread* previous)
      : vm_(vm),
        work_(std::move(work)),
        runner_(std::move(runner)),
        post_(std::move(post)),
        bytes_(previous != nullptr ? previous->bytes_.load() : 0) {
    report_.generation = work_.generation;
  }

  [[nodiscard]] const SendingWork& work() const { return work_; }

  void describe(SentVm sent) {
    const std::lock_guard lock(mutex_);
    latest_ = std::move(sent);
  }

  // Ends the cycles. Keeps `hold` while the disks are read, but not while the link is used.
  void retire(const std::shared_ptr<void>& hold) {
    const std::lock_guard lock(mutex_);
    retired_ = true;
    if (reading_) hold_ = hold;
    end_task("the VM is no longer sent by this node");
    changed_.notify_all();
  }

  void send_final_delta(std::uint64_t task) {
    const std::lock_guard lock(mutex_);
    end_task("another request has replaced this one");
    task_ = task;
    task_is_new_ = true;
    changed_.notify_all();
  }

  void accept_read(std::uint64_t read) {
    const std::lock_guard lock(mutex_);
    accepted_read_ = read;
    changed_.notify_all();
  }

  void run(libvirt::Session& session, const std::shared_ptr<BandwidthLimit>& limit) {
    // The daemon is favored by the scheduler, and encrypting bulk data must not be.
    const auto self = static_cast<id_t>(::gettid());
    if (::getpriority(PRIO_PROCESS, self) < 0) ::setpriority(PRIO_PROCESS, self, 0);
    const block::JobOptions& options = runner_->options();
    const auto wait = [this](Duration time) { return pause(time); };
    ReplicaClient client({work_.site,
                          work_.peer,
                          {options.firmware.key_file, options.state_dir},
                          limit,
                          wait,
                          [this](std::uint64_t count) { bytes_ += count; }});
    const auto latest = [this] {
      const std::lock_guard lock(mutex_);
      return latest_;
    };
    const auto reading_since = [this] {
      if (!reading_since_) reading_since_ = libvirt::Clock::now();
      return *reading_since_;
    };
    const SourceContext context{*runner_, session, [this] { return interrupted(); }, latest,
                                reading_since};
    GuardedSource source(*this, make_vm_source(context, vm_, work_.sent));
    SenderHooks hooks;
    hooks.exchange = [&](const DataAction& action) {
      return client.exchange({work_.plan, work_.generation.value, vm_, action});
    };
    hooks.begin_exchange = [&](const DataAction& action) {
      return client.begin_exchange({work_.plan, work_.generation.value, vm_, action});
    };
    hooks.pause = wait;
    hooks.progress = [this](BackupProgress progress) {
      report_.transfer = progress;
      report("");
    };
    hooks.waiting = [this](const std::string& cause) { report(cause); };
    hooks.has_stayed_stopped = [this] { return await_acceptance(); };
    DeltaSender sender(source, hooks, std::min(kMaxRoundBytes, options.scratch_reserve),
                       {work_.compare_every, std::min(work_.period / 4, kLongestSliceTime)},
                       InstantSchedule(work_.instant_every, work_.period));
    for (Duration time = source.active() ? Duration(0) : kStoppedVmDelay;; time = cycle(sender)) {
      pause(time);
      const std::lock_guard lock(mutex_);
      if (retired_ || runner_->stopping()) return;
      if (task_is_new_.exchange(false)) sender.require_final();
    }
  }

 private:
  // Makes a retirement wait for a read, and prevents any read after it.
  class GuardedSource final : public VmSource {
   public:
    GuardedSource(SendingThread& thread, std::unique_ptr<VmSource> source)
        : thread_(thread), source_(std::move(source)) {}

    [[nodiscard]] bool active() const override { return source_->active(); }
    Result<SourceState> inspect() override { return source_->inspect(); }
    Result<ReadOutcome> read(const ReadOrder& order) override {
      auto outcome = thread_.set_reading(true) ? source_->read(order) : Error{"the VM has left"};
      thread_.set_reading(false);
      return outcome;
    }

   private:
    SendingThread& thread_;
    const std::unique_ptr<VmSource> source_;
  };

  // Returns the time until the next cycle.
  Duration cycle(DeltaSender& sender) {
    const auto begun = libvirt::Clock::now();
    reading_since_.reset();
    const auto point = sender.send();
    report_.clock_difference = sender.clock_difference();
    if (point) {
      report_.newest = point.value();
      report_.transfer = {};
      report_.check = sender.check();
      report_.instants = sender.instants();
      report_.disks = sender.disks();
      report_.enlarged = sender.enlarged();
    } else if (interrupted()) {
      return Duration(0);
    }
    report(point ? "" : point.error().message);
    if (const std::lock_guard lock(mutex_); !task_is_new_) {
      end_task(point ? std::nullopt : std::optional(point.error().message),
               point ? sender.point() : "");
    }
    if (point) {
      retry_pause_ = Duration(0);
      return prepare_check(sender, begun);
    }
    const Duration longest =
        sender.has_read() ? kLongestRereadPause : std::min(work_.period, kLongestRetryPause);
    return retry_pause_ = std::min(std::max(retry_pause_ * 2, kFirstRetryPause), longest);
  }

  // Uses the time after a successful cycle, and returns how much of it remains. If the next cycle
  // takes as long as this one, it ends within two periods after this one began, plus its slice.
  Duration prepare_check(DeltaSender& sender, libvirt::Clock::time_point begun) {
    const auto elapsed = [&] {
      return std::chrono::floor<Duration>(libvirt::Clock::now() - begun);
    };
    const Duration due = sender.check_due_in().value_or(work_.period);
    const auto idle_until = begun + 2 * work_.period - elapsed();
    const auto instant = sender.instant_cycle_time().value_or(idle_until);
    const Status prepared = sender.prepare_check(std::min(idle_until, instant));
    if (!prepared && !interrupted()) report(prepared.error().message);
    return std::min({work_.period - elapsed(), std::max(due, kLongestSliceTime),
                     std::chrono::floor<Duration>(instant - libvirt::Clock::now())});
  }

  [[nodiscard]] bool interrupted() const { return retired_ || task_is_new_ || runner_->stopping(); }

  // Returns false, possibly early, if the cycle is interrupted.
  bool pause(Duration time) {
    const auto end = libvirt::Clock::now() + time;
    std::unique_lock lock(mutex_);
    while (!interrupted() && libvirt::Clock::now() < end) {
      changed_.wait_until(lock, std::min(end, libvirt::Clock::now() + kStopPoll));
    }
    return !interrupted();
  }

  // Returns false if the cycle is interrupted before the engine has accepted what it has read.
  bool await_acceptance() {
    static std::atomic<std::uint64_t> reads{0};
    const std::uint64_t read = ++reads;
    const Duration step =
        std::clamp(work_.period / kAcceptanceStepsPerPeriod, Duration(1), kLongestAcceptanceStep);
    const auto now = libvirt::Clock::now();
    std::unique_lock lock(mutex_);
    changed_.wait_until(lock, now + step - now.time_since_epoch() % step,
                        [this] { return task_.has_value() || interrupted(); });
    if (!retired_) post_(StoppedVmRead{vm_, work_.sent.run, read});
    while (!interrupted() && accepted_read_ != read) changed_.wait_for(lock, kStopPoll);
    return !interrupted();
  }

  // Returns false if the thread is retired.
  bool set_reading(bool reading) {
    const std::lock_guard lock(mutex_);
    reading_ = reading;
    hold_.reset();
    return !retired_;
  }

  void report(const std::string& error) {
    report_.bytes = bytes_;
    report_.error = sanitize_line(error, kBackupDetailLimit);
    const std::lock_guard lock(mutex_);
    if (!retired_) post_(ReplicationObserved{vm_, report_});
  }

  // Precondition: the mutex is locked.
  void end_task(const std::optional<std::string>& error, const std::string& point = "") {
    if (!task_) return;
    ReplicationTaskEnded ended{*std::exchange(task_, std::nullopt), error, std::nullopt};
    ended.final_point = point;
    post_(std::move(ended));
  }

  const VmId vm_;
  const SendingWork work_;
  const std::shared_ptr<block::JobRunner> runner_;
  const std::function<void(ReplicationEvent)> post_;
  std::atomic<std::uint64_t> bytes_;
  VmReplication report_;  // these three belong to the thread
  std::optional<libvirt::Clock::time_point> reading_since_;
  Duration retry_pause_{0};

  std::mutex mutex_;  // is locked for every change of the following members
  std::condition_variable changed_;
  std::atomic<bool> retired_{false};
  std::atomic<bool> task_is_new_{false};  // the cycle in progress began before the task
  std::optional<std::uint64_t> task_;
  SentVm latest_;
  std::uint64_t accepted_read_ = 0;
  bool reading_ = false;
  std::shared_ptr<void> hold_;
};

void SendingNode::configure(const ConfigureReplication& request,
                            const std::shared_ptr<void>& hold) {
  auto retired = std::exchange(threads_, {});
  for (const auto& [name, plan] : request.sent) {
    const auto peer = request.peers.find(plan.declaration.site);
    if (!plan.declaration.storage_adapter.empty() || peer == request.peers.end()) continue;
    std::shared_ptr<BandwidthLimit>& limit = limits_[peer->first];
    if (!limit) limit = std::make_shared<BandwidthLimit>();
    limit->set_rate(plan.bandwidth * 1024);
    for (const auto& [vm, sent] : plan.vms) {
      SendingWork work = work_of(name, plan, peer->second, sent);
      const auto found = retired.find(vm);
      SendingThread* previous = found == retired.end() ? nullptr : found->second.get();
      if (previous != nullptr && previous->work() == work) {
        previous->describe(sent);
        threads_.insert(retired.extract(found));
        continue;
      }
      if (previous != nullptr) previous->retire(hold);
      const auto thread = std::make_shared<SendingThread>(vm, work, runner_, post_, previous);
      thread->describe(sent);
      const Status started = runner_->start(
          [thread, limit](libvirt::Session& session) { thread->run(session, limit); });
      if (started) {
        threads_[vm] = thread;
      } else {
        post_(ReplicationObserved{
            vm, {plan.generation, std::nullopt, std::nullopt, 0, {}, started.error().message}});
      }
    }
  }
  for (const auto& [vm, thread] : retired) {
    if (!threads_.contains(vm)) thread->retire(hold);
  }
}

void SendingNode::accept(const AcceptRead& request) {
  const auto thread = threads_.find(request.vm);
  if (thread != threads_.end()) thread->second->accept_read(request.read);
}

void SendingNode::run(const RunReplicationTask& request) {
  const auto thread = threads_.find(request.vm);
  if (thread != threads_.end() && !thread->second->work().sent.active) {
    return thread->second->send_final_delta(request.task);
  }
  post_(ReplicationTaskEnded{request.task, "this node does not send the VM as a stopped one",
                             std::nullopt});
}

}  // namespace clusterd::site
