#include "resource-agents/drbd/drbd_mirrors.h"

#include <poll.h>
#include <sys/socket.h>

#include <array>
#include <condition_variable>
#include <map>
#include <mutex>

#include "clusterd/base/text.h"
#include "clusterd/os/mailbox.h"
#include "clusterd/os/start_thread.h"
#include "resource-agents/drbd/local_copy.h"
#include "resource-agents/drbd/proc_status.h"

namespace clusterd::drbd {

// The kernel announces changes of state, but not those of counters and settings.
constexpr int kObserveIntervalMs = 1000;
constexpr Duration kInspectInterval{2000};
constexpr int kMaxDrainedEvents = 1000;

// DRBD does not report whether a verification has reached the end.
enum class Verification { none, running, stopping, complete };

struct WatchedCopy {
  std::optional<WatchMirror> request;
  std::optional<MirrorAction> action;  // that has not begun
  std::optional<VolumeId> expected;    // by that action
  std::optional<Status> result;        // that has not been posted
  std::optional<Inspection> inspection;
  std::optional<MirrorObserved> posted;
  Verification verification = Verification::none;
  bool must_set_permit = false;  // the last attempt has failed
  bool has_work = false;         // for its thread
  std::condition_variable wakeup;
};

namespace {

Verification advanced(Verification before, const MirrorFacts& facts) {
  if (facts.link == MirrorLink::verifying) {
    return before == Verification::stopping ? before : Verification::running;
  }
  if (before == Verification::complete) return before;
  const bool is_intact = facts.link == MirrorLink::connected &&
                         facts.disk == MirrorDisk::up_to_date &&
                         facts.peer_disk == MirrorDisk::up_to_date;
  return before == Verification::running && is_intact ? Verification::complete : Verification::none;
}

MirrorFacts assemble_facts(const MirrorSetup& setup, const Inspection& inspection,
                           const Result<DeviceStates>& states) {
  MirrorFacts facts;
  if (!inspection.is_usable || !states) {
    facts.disk = MirrorDisk::unknown;
    facts.problem = inspection.is_usable ? states.error().message : inspection.problem;
    return facts;
  }
  if (const auto state = states.value().find(setup.minor); state != states.value().end()) {
    MirrorSetup inspected = inspection.setup;
    inspected.size = setup.size;  // these two are not settings
    inspected.peer_size = setup.peer_size;
    facts = state->second;
    facts.size = device_size(setup.minor);
    facts.configured = inspection.configured && inspected == setup;
    facts.two_primaries = inspection.two_primaries && facts.link != MirrorLink::standalone;
  }
  if (inspection.setup.local == setup.local) {
    facts.volume = inspection.volume;
    facts.volume_id = inspection.volume_id;
    // The inspection may precede the attachment. Until then, the age keeps changing.
    if (facts.disk > MirrorDisk::diskless) facts.stamp_age = inspection.stamp_age;
    facts.capacity = inspection.capacity;
    facts.problem = inspection.problem;
    facts.reads = inspection.reads;
    facts.sector_size = inspection.sector_size;
    facts.hung = inspection.hung && facts.disk > MirrorDisk::diskless;
  }
  return facts;
}

}  // namespace

// Nothing that can block is called with the mutex, which the main loop takes too.
struct DrbdMirrors::Shared : std::enable_shared_from_this<Shared> {
  const DrbdOptions options;
  const Wakeup observer{};
  std::mutex mutex;
  Sink<MirrorEvent>* sink;                    // null after the adapter's destruction
  std::map<std::string, WatchedCopy> copies;  // only its own thread erases an entry
  bool is_observing = false;
  Descriptor subscription;  // a new one, which the observer takes over

  Shared(DrbdOptions given, Sink<MirrorEvent>& to) : options(std::move(given)), sink(&to) {}

  // Returns the entry of a mirror, and wakes or starts the threads. Requires the mutex.
  WatchedCopy& touch(const std::string& mirror) {
    const auto [entry, is_new] = copies.try_emplace(mirror);
    const auto self = shared_from_this();
    if (is_new) start_thread_without_signals([self, mirror] { self->serve(mirror); }).detach();
    if (!std::exchange(is_observing, true)) {
      start_thread_without_signals([self] { self->observe(); }).detach();
    }
    entry->second.has_work = true;
    entry->second.wakeup.notify_one();
    return entry->second;
  }

  void serve(const std::string& mirror) {
    LocalCopy local({options.directory, mirror}, options.key_file, options.stamps);
    std::unique_lock lock(mutex);
    WatchedCopy& copy = copies.at(mirror);
    while (sink != nullptr) {
      copy.has_work = false;
      const auto action = std::exchange(copy.action, std::nullopt);
      const auto expected = copy.expected;
      const auto request = copy.request;
      lock.unlock();
      if (request) local.use(request->setup);
      const Status result = action    ? local.perform(*action, expected)
                            : request ? local.supervise()
                                      : ok_status();
      const bool is_removed = action == MirrorAction::remove && result;
      const Inspection inspection = request && !is_removed ? local.inspect() : Inspection{};
      // Only this thread writes copy.inspection.
      if (inspection.is_usable && !(copy.inspection && copy.inspection->is_usable)) subscribe();
      lock.lock();
      if (sink == nullptr) return;
      if (is_removed) {
        sink->post(MirrorObserved{mirror, request ? request->serial : 0, {}, true});
        copies.erase(mirror);
        return;
      }
      if (action || copy.inspection != inspection) observer.wake();
      copy.inspection = inspection;
      if (action) copy.result = result;
      if (!action && !result) options.warn(result.error().in("mirror " + mirror).message);
      if (action == MirrorAction::verify && result) copy.verification = Verification::running;
      copy.wakeup.wait_for(lock, kInspectInterval,
                           [&] { return copy.has_work || sink == nullptr; });
    }
  }

  // Without a subscription, changes are noticed up to kObserveIntervalMs later.
  void subscribe() {
    auto socket = subscribe_to_changes();
    const std::lock_guard lock(mutex);
    if (socket) {
      subscription = std::move(socket).value();
    } else if (sink != nullptr) {
      options.warn(socket.error().message);
    }
  }

  void observe() {
    Descriptor events;
    std::unique_lock lock(mutex);
    while (sink != nullptr && !copies.empty()) {
      if (subscription) events = std::move(subscription);
      // The mutex orders this read after the change of each permit that is posted with it (M3).
      const auto states = read_proc_status();
      for (auto& [mirror, copy] : copies) post_changes({options.directory, mirror}, copy, states);
      lock.unlock();
      std::array<pollfd, 2> sources{{{observer.fd(), POLLIN, 0}, {events.get(), POLLIN, 0}}};
      ::poll(sources.data(), sources.size(), kObserveIntervalMs);
      observer.clear();
      for (int count = 0; events && count < kMaxDrainedEvents; ++count) {
        if (char byte = 0; ::recv(events.get(), &byte, 1, MSG_DONTWAIT) < 0) break;
      }
      lock.lock();
    }
    is_observing = false;
  }

  void post_changes(const MirrorFiles& files, WatchedCopy& copy,
                    const Result<DeviceStates>& states) {
    if (!copy.inspection) return;
    MirrorObserved event{files.mirror};
    MirrorFacts& facts = event.facts;
    if (copy.request) {
      event.serial = copy.request->serial;
      facts = assemble_facts(copy.request->setup, *copy.inspection, states);
      facts.permit = path_exists(files.permit());
      if (copy.must_set_permit) {
        // The next observation shows a success.
        const Status set = set_permit(files, copy.request->permit);
        copy.must_set_permit = !set;
        if (!set) facts.problem = set.error().message;
      }
      facts.split_brain = !facts.is_connected() && path_exists(files.split_brain());
      copy.verification = advanced(copy.verification, facts);
      facts.verified = copy.verification == Verification::complete;
      facts.problem = sanitize_line(facts.problem, kMirrorProblemLimit);
    }
    if (const auto result = std::exchange(copy.result, std::nullopt)) {
      event.action_ended = true;
      if (!*result) event.error = sanitize_line(result->error().message, kMirrorProblemLimit);
    } else if (copy.posted && copy.posted->serial == event.serial && copy.posted->facts == facts) {
      return;
    }
    copy.posted = event;
    sink->post(std::move(event));
  }
};

DrbdMirrors::DrbdMirrors(DrbdOptions options, Sink<MirrorEvent>& sink)
    : shared_(std::make_shared<Shared>(std::move(options), sink)) {
  if (const auto left = list_mirrors(shared_->options.directory); left) {
    for (const std::string& mirror : left.value()) sink.post(MirrorObserved{mirror});
  } else {
    shared_->options.warn(left.error().message);
  }
}

DrbdMirrors::~DrbdMirrors() {
  const std::lock_guard lock(shared_->mutex);
  shared_->sink = nullptr;
  shared_->observer.wake();
  for (auto& [mirror, copy] : shared_->copies) copy.wakeup.notify_one();
}

void DrbdMirrors::watch(const WatchMirror& request) {
  const std::lock_guard lock(shared_->mutex);
  WatchedCopy& copy = shared_->touch(request.mirror);
  copy.request = request;
  copy.must_set_permit = !set_permit({shared_->options.directory, request.mirror}, request.permit);
  shared_->observer.wake();
}

void DrbdMirrors::run(const RunMirrorAction& request) {
  const std::lock_guard lock(shared_->mutex);
  WatchedCopy& copy = shared_->touch(request.mirror);
  CLUSTERD_ASSERT(!copy.action && (copy.request || request.action == MirrorAction::remove));
  copy.action = request.action;
  copy.expected = request.volume_id;
  if (request.action == MirrorAction::verify) copy.verification = Verification::none;
  if (request.action == MirrorAction::stop_verify) copy.verification = Verification::stopping;
}

}  // namespace clusterd::drbd
