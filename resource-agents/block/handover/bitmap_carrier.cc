#include "resource-agents/block/handover/bitmap_carrier.h"

#include <fmt/core.h>

#include <condition_variable>
#include <optional>
#include <utility>

#include "clusterd/domain/running_devices.h"
#include "resource-agents/block/handover/handover.h"

namespace clusterd::block {
namespace {

constexpr Duration kLongestWait{2000};
// QEMU 10 reports one I/O error of a disk in each second, and may exit before the next report.
constexpr Duration kErrorReportInterval{2000};

}  // namespace

// The two points at which an operation and its steps wait for each other.
class BitmapCarrier::Rendezvous {
 public:
  // For the operation.
  VmOperationEnded perform(const Perform& operation) {
    std::unique_lock lock(mutex_);
    changed_.wait_for(lock, kLongestWait, [&] { return prepared_ || record_; });
    lock.unlock();
    VmOperationEnded ended = operation();
    lock.lock();
    done_ = ended.outcome == Outcome::done;
    changed_.notify_all();
    // Late steps yield no record, but the operation also waits until they have cleaned up.
    const bool in_time = prepared_;
    changed_.wait_for(lock, kLongestWait, [&] { return record_.has_value(); });
    ended.changed_blocks = in_time && record_ ? *record_ : ChangeRecord();
    return ended;
  }

  bool has_operation_ended() {
    const std::lock_guard lock(mutex_);
    return done_.has_value();
  }

  // Lets the operation begin. Returns true when it is done, and false if it is not, or if the
  // daemon stops first.
  bool await_operation(const JobRunner& runner) {
    std::unique_lock lock(mutex_);
    prepared_ = true;
    changed_.notify_all();
    while (!done_ && !runner.stopping()) changed_.wait_for(lock, Duration(100));
    return done_.value_or(false);
  }

  // Lets the operation return. Only the first call has an effect.
  void finish(ChangeRecord record) {
    const std::lock_guard lock(mutex_);
    if (!record_) record_ = std::move(record);
    changed_.notify_all();
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  bool prepared_ = false;
  std::optional<bool> done_;
  std::optional<ChangeRecord> record_;
};

namespace {

// QEMU's replies can have any form, for which the JSON library throws.
Status catch_invalid_reply(const std::function<Status()>& step) {
  try {
    return step();
  } catch (const nlohmann::json::exception& error) {
    return Error{error.what()};
  }
}

void log_lost_record(const JobRunner& runner, VmId vm, const std::string& cause) {
  runner.options().log(
      fmt::format("The record of changed blocks of the VM {} is lost, so its next backup or "
                  "replication reads the whole disk: {}",
                  vm.str(), cause));
}

}  // namespace

void BitmapCarrier::on_io_error(VmId vm) {
  const std::lock_guard lock(mutex_);
  const auto now = libvirt::Clock::now();
  std::erase_if(silent_until_, [&](const auto& one) { return one.second < now; });
  silent_until_[vm] = now + kErrorReportInterval;
  if (writes_.contains(vm)) writes_[vm] = Writes::may_be_missing;
  writes_changed_.notify_all();
}

// While libvirt destroys a domain, it no longer passes on QEMU's events.
void BitmapCarrier::on_domain_stopped(VmId vm, StopCause cause) {
  const std::lock_guard lock(mutex_);
  const auto found = writes_.find(vm);
  if (found == writes_.end() || found->second != Writes::unproven) return;
  const bool is_orderly = cause == StopCause::guest_shutdown || cause == StopCause::migrated;
  found->second = is_orderly ? Writes::all_mirrored : Writes::may_be_missing;
  writes_changed_.notify_all();
}

void BitmapCarrier::on_event_connection(bool up) {
  const std::lock_guard lock(mutex_);
  receives_events_ = up;
  if (up) return;
  for (auto& [vm, writes] : writes_) {
    if (writes == Writes::unproven) writes = Writes::may_be_missing;
  }
  writes_changed_.notify_all();
}

// A forced stop does not wait at all.
VmOperationEnded BitmapCarrier::around(const DispatchStop& request, const Perform& perform) {
  const bool wanted = request.records_changes && request.shutdown_timeout > Duration(0);
  const QemuEnd end = request.for_switchover ? QemuEnd::switchover : QemuEnd::stop;
  return wanted ? hand_over(request.vm, end, perform) : perform();
}

VmOperationEnded BitmapCarrier::around(const DispatchMigration& request, const Perform& perform) {
  return request.records_changes ? hand_over(request.vm, QemuEnd::migration, perform) : perform();
}

// The guest is not held back. Its firmware runs for longer than track() takes.
VmOperationEnded BitmapCarrier::around(const DispatchStart& request, const Perform& perform) {
  const bool has_point = !request.final_point.empty();
  if ((request.changed_blocks.empty() && !has_point) || request.instant) return perform();
  const auto steps = [request, has_point](JobRunner& runner, libvirt::Session& session,
                                          Rendezvous& rendezvous) -> Status {
    IncomingChanges changes(session, request.vm, request.changed_blocks);
    if (!has_point) {
      const auto xml = domain::apply_changes(request.xml, request.changes);
      const Status checked = xml ? changes.check_files(xml.value()) : xml.error();
      if (!checked) return checked;
    }
    if (!rendezvous.await_operation(runner)) return ok_status();
    if (has_point) changes.start_from(request.final_point, libvirt::Clock::now() + kLongestWait);
    const Status tracked = changes.track();
    return tracked ? changes.complete() : tracked;
  };
  return run_beside(request.vm, steps, perform);
}

VmOperationEnded BitmapCarrier::around(const FinishMigration& request, const Perform& perform) {
  if (request.changed_blocks.empty()) return perform();
  const auto steps = [request](JobRunner& runner, libvirt::Session& session,
                               Rendezvous& rendezvous) -> Status {
    IncomingChanges changes(session, request.vm, request.changed_blocks);
    const Status tracked = changes.track();
    return tracked && rendezvous.await_operation(runner) ? changes.complete() : tracked;
  };
  return run_beside(request.vm, steps, perform);
}

VmOperationEnded BitmapCarrier::hand_over(VmId vm, QemuEnd end, const Perform& perform) {
  const auto steps = [vm, end](JobRunner& runner, libvirt::Session& session,
                               Rendezvous& rendezvous) -> Status {
    OutgoingChanges changes(session, vm);
    const auto needed = changes.inspect();
    if (!needed || !needed.value()) return needed ? ok_status() : needed.error();
    Status outcome = ok_status();
    const auto record = [&](const JobContext& job) -> Status {
      const Status begun = changes.begin(job);
      if (!begun || !rendezvous.await_operation(runner)) return begun;
      auto collected = changes.collect(end);
      if (!collected) return collected.error();
      rendezvous.finish(std::move(collected).value());
      return ok_status();
    };
    // If the guest stays here, the operation also waits for the end of the mirror jobs.
    const Status ran = runner.run_job(
        session, [&] { return rendezvous.has_operation_ended(); },
        [&](JobContext& job) { outcome = catch_invalid_reply([&] { return record(job); }); });
    return ran ? outcome : ran;
  };
  std::unique_lock lock(mutex_);
  const auto silent = silent_until_.find(vm);
  const bool is_silent = silent != silent_until_.end() && libvirt::Clock::now() < silent->second;
  writes_[vm] = receives_events_ && !is_silent ? Writes::unproven : Writes::may_be_missing;
  lock.unlock();
  libvirt::Clock::time_point deadline;
  VmOperationEnded ended = run_beside(vm, steps, [&] {
    VmOperationEnded result = perform();
    deadline = libvirt::Clock::now() + kLongestWait;
    return result;
  });
  lock.lock();
  writes_changed_.wait_until(lock, deadline, [&] {
    return ended.changed_blocks.empty() || writes_[vm] != Writes::unproven;
  });
  const bool is_complete = writes_[vm] == Writes::all_mirrored;
  writes_.erase(vm);
  lock.unlock();
  if (ended.changed_blocks.empty() || is_complete) return ended;
  ended.changed_blocks.clear();
  if (const auto runner = runner_.lock()) {
    log_lost_record(*runner, vm,
                    "the guest had an I/O error or was destroyed, or libvirt's events were missed");
  }
  return ended;
}

VmOperationEnded BitmapCarrier::run_beside(VmId vm, const Steps& steps, const Perform& perform) {
  const std::shared_ptr<JobRunner> runner = runner_.lock();
  if (!runner || runner->stopping()) return perform();
  const auto rendezvous = std::make_shared<Rendezvous>();
  const auto end = [runner, rendezvous, vm](const Status& outcome) {
    if (!outcome) log_lost_record(*runner, vm, outcome.error().message);
    rendezvous->finish({});
  };
  const Status started = runner->start([=](libvirt::Session& session) {
    end(catch_invalid_reply([&] { return steps(*runner, session, *rendezvous); }));
  });
  if (!started) end(started);
  return rendezvous->perform(perform);
}

}  // namespace clusterd::block
