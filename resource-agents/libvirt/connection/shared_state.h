// State that libvirt's event thread and the worker threads share. All classes are thread-safe.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "clusterd/ports/hypervisor.h"
#include "clusterd/ports/sink.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::libvirt {

// Lets a stop operation sleep until libvirt signals that its domain has stopped.
class StopWaiter {
 public:
  using Sequence = std::uint64_t;

  // Returns the number of the latest event. Read it before requesting a shutdown, so that wait()
  // does not miss a guest that stops quickly.
  [[nodiscard]] Sequence sequence() const;
  void stopped(VmId vm);
  // Wakes all waiters, because events may have been missed.
  void all_may_have_changed();
  // Makes all current and future waits return false.
  void close();
  [[nodiscard]] bool closed() const;
  // Makes the current and future waits of the stop `op` return false. Other stops are unaffected.
  void skip(VmId vm, OpId op);
  [[nodiscard]] bool is_skipped(VmId vm, OpId op) const;
  // Returns true if `vm` may have stopped after the event `since`. Returns false at `until`, or as
  // soon as the stop `op` is skipped.
  [[nodiscard]] bool wait(VmId vm, OpId op, Sequence since, Clock::time_point until);
  // Sleeps for `length`. Returns false if the waiter is closed.
  [[nodiscard]] bool pause(std::chrono::milliseconds length);

 private:
  [[nodiscard]] bool is_skipped_locked(VmId vm, OpId op) const;

  mutable std::mutex mutex_;
  std::condition_variable changed_;
  std::map<VmId, Sequence> stopped_at_;
  std::map<VmId, OpId> skipped_;  // the latest skipped stop of each VM
  Sequence all_at_ = 0;
  Sequence now_ = 0;
  bool closed_ = false;
};

// Records which guest agents have replied since their domain started.
class AgentCache {
 public:
  // Returns false if a ping is in progress or the agent has already replied.
  [[nodiscard]] bool begin_ping(VmId vm);
  void end_ping(VmId vm);
  void record_reply(VmId vm, int domain_id);
  void forget(VmId vm);
  [[nodiscard]] bool has_replied(VmId vm, int domain_id) const;

 private:
  mutable std::mutex mutex_;
  std::map<VmId, int> replied_;
  std::set<VmId> pinging_;
};

// Records ObservedDevices::block_jobs. A domain's XML is the same after a block copy as after the
// removal of a disk and the attachment of another one, so only events distinguish them.
class BlockJobCache {
 public:
  void record(VmId vm, const std::string& target);
  // Call this when the domain has started or has lost a device.
  void forget(VmId vm);
  // Call this when events may be missed.
  void forget_all();
  // Does nothing without `devices`. Call it after they were read.
  void add_to(VmId vm, std::optional<ObservedDevices>& devices) const;

 private:
  mutable std::mutex mutex_;
  std::map<VmId, std::set<std::string>> keys_;
};

// Forwards events to the sink until close(). An abandoned thread may outlive the sink.
class Outbox {
 public:
  explicit Outbox(Sink<HypervisorEvent>& sink) : sink_(&sink) {}

  void post(HypervisorEvent event) {
    const std::lock_guard lock(mutex_);
    if (sink_ != nullptr) sink_->post(std::move(event));
  }
  void close() {
    const std::lock_guard lock(mutex_);
    sink_ = nullptr;
  }

 private:
  std::mutex mutex_;
  Sink<HypervisorEvent>* sink_;
};

class SharedText {
 public:
  void set(const std::string& text) {
    const std::lock_guard lock(mutex_);
    text_ = text;
  }
  [[nodiscard]] std::string get() const {
    const std::lock_guard lock(mutex_);
    return text_;
  }

 private:
  mutable std::mutex mutex_;
  std::string text_;
};

}  // namespace clusterd::libvirt
