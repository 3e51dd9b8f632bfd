#include "clusterd/runtime/state_cache.h"

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <thread>
#include <utility>

#include "clusterd/notices/runtime.h"
#include "clusterd/runtime/state_reader.h"

namespace clusterd {
namespace {

// The pause between two copies is this multiple of the time that the first one took.
constexpr int kCooldownFactor = 9;
constexpr std::chrono::milliseconds kMinCooldown{1};
constexpr std::chrono::milliseconds kLongRead{50};

std::shared_ptr<const ClusterState> newest_copy(StateReaders& readers) {
  const std::lock_guard<std::mutex> lock(readers.mutex);
  return readers.newest;
}

// Returns the newest copy after making it equal to `state`, or null if a new copy is needed.
std::shared_ptr<const ClusterState> updated_copy(StateReaders& readers, const ClusterState& state) {
  const std::lock_guard<std::mutex> lock(readers.mutex);
  if (!readers.newest || state.position == Position{}) return nullptr;
  ClusterState& copy = *readers.newest;
  if (copy.position == state.position) return copy.time == state.time ? readers.newest : nullptr;
  if (readers.newest.use_count() != 1) return nullptr;
  // Unlike use_count(), releasing a reference synchronizes with the readers that released theirs.
  std::shared_ptr<ClusterState>(readers.newest).reset();
  return catch_up(copy, state, {copy.position, copy.next_event}) ? readers.newest : nullptr;
}

}  // namespace

struct StateCache::Shared {
  std::function<Source()> source;  // only the loop calls it
  std::shared_ptr<StateReaders> readers;

  std::mutex mutex;  // guards all below
  std::condition_variable copied;
  bool closed = false;
  bool requested = false;
  std::optional<Image> fresh;
  std::shared_ptr<const ClusterState> replaced;  // the reader frees it, so that the loop need not
  Clock::time_point not_before;
};

struct StateCache::Reading {
  ~Reading() {
    state.reset();
    scratch.reset();
    const bool is_long = !shares_status && Clock::now() - began > kLongRead;
    if (is_long && readers->after_long_read) readers->after_long_read();
  }

  std::shared_ptr<StateReaders> readers;
  std::shared_ptr<const ClusterState> state;
  std::shared_ptr<const LocalView> local;
  ClusterTime now;
  bool current = false;  // the loop has responded in time
  // Its memory is needed again soon, and the caller of forget_status() releases it.
  mutable bool shares_status = false;
  Clock::time_point began = Clock::now();
  mutable std::shared_ptr<ScratchState> scratch;  // set by the first request that needs it
};

StateCache::StateCache(Loop& loop, std::function<Source()> source, Duration timeout,
                       std::shared_ptr<Archive> archive, std::shared_ptr<StateReaders> readers)
    : loop_(loop),
      timeout_(timeout),
      archive_(std::move(archive)),
      shared_(std::make_shared<Shared>()) {
  shared_->source = std::move(source);
  shared_->readers = std::move(readers);
}

StateCache::~StateCache() = default;

void StateCache::copy(Shared& shared) {
  const auto begin = Clock::now();
  Source source = shared.source();
  Image image{updated_copy(*shared.readers, source.state),
              std::make_shared<const LocalView>(std::move(source.local)), source.now, begin};
  std::shared_ptr<const ClusterState> replaced;
  if (!image.state) {
    auto copy = std::make_shared<ClusterState>(source.state);
    image.state = copy;
    const std::lock_guard<std::mutex> lock(shared.readers->mutex);
    replaced = std::exchange(shared.readers->newest, std::move(copy));
  }
  const auto end = Clock::now();
  const std::lock_guard<std::mutex> lock(shared.mutex);
  shared.fresh = std::move(image);
  shared.replaced = std::move(replaced);
  shared.requested = false;
  shared.not_before =
      end + std::max<Clock::duration>(kCooldownFactor * (end - begin), kMinCooldown);
  shared.copied.notify_all();
}

std::optional<StateCache::Image> StateCache::refresh() {
  std::unique_lock<std::mutex> lock(shared_->mutex);
  const auto take = [this] {
    std::optional<Image> fresh = std::exchange(shared_->fresh, std::nullopt);
    shared_->replaced.reset();
    if (fresh) last_ = Image{nullptr, fresh->local, fresh->now, fresh->at};
    return fresh;
  };
  if (!shared_->requested) {
    take();  // a copy that arrived after its timeout is older than this request
    const auto not_before = shared_->not_before;
    lock.unlock();
    std::this_thread::sleep_until(not_before);
    lock.lock();
    shared_->requested = true;
    requested_at_ = Clock::now();
    loop_.post([weak = std::weak_ptr<Shared>(shared_)] {
      if (const auto shared = weak.lock()) copy(*shared);
    });
  }
  // The timeout counts from when the copy was requested, so that a hung loop does not delay every
  // query by a full timeout.
  shared_->copied.wait_until(lock, requested_at_ + timeout_,
                             [&] { return shared_->closed || shared_->fresh.has_value(); });
  return take();
}

std::shared_ptr<const StateCache::Reading> StateCache::begin_reading() {
  std::optional<Image> fresh = refresh();
  if (!last_) return nullptr;
  const auto age = std::chrono::duration_cast<Duration>(Clock::now() - last_->at);
  auto reading = std::make_shared<Reading>();
  reading->readers = shared_->readers;
  reading->state = fresh ? std::move(fresh->state) : newest_copy(*shared_->readers);
  reading->local = last_->local;
  reading->now = last_->now + age;
  reading->current = fresh.has_value();
  if (!fresh) {
    LocalView outdated = *last_->local;
    outdated.active = false;
    outdated.group.clear();
    outdated.waiting = notice::cached_state_outdated(age);
    reading->local = std::make_shared<const LocalView>(std::move(outdated));
  }
  return reading;
}

void StateCache::close() {
  const std::lock_guard<std::mutex> lock(shared_->mutex);
  shared_->closed = true;
  shared_->copied.notify_all();
}

std::unique_ptr<ReportReader> StateCache::reader(Bindings bindings) {
  auto reading = begin_reading();
  if (!reading) return nullptr;
  reading->shares_status = !recent_.empty();
  return reader_of(std::move(reading), std::move(bindings));
}

ControlReply StateCache::query(const ControlRequest& request, const Bindings& bindings) {
  auto reading = begin_reading();
  if (!reading || !reading->current) {
    return {ReplyCode::unavailable, {notice::main_loop_unresponsive()}};
  }
  return reader_of(std::move(reading), bindings)->ask(request);
}

void StateCache::read(const Visitor& visit) {
  const auto reading = begin_reading();
  if (reading) visit({*reading->state, *reading->local, reading->now}, reserve_);
}

std::unique_ptr<ReportReader> StateCache::reader_of(std::shared_ptr<const Reading> reading,
                                                    Bindings bindings) {
  const Reading& copy = *reading;
  const auto scratch = [this, &copy] {
    if (!copy.scratch) copy.scratch = keep_scratch();
    return copy.scratch.get();
  };
  return std::make_unique<StateReader>(
      *copy.state, *copy.local, copy.now, reserve_, std::move(bindings),
      ReaderAids{archive_.get(), &recent_, scratch, std::move(reading)});
}

// Between reviews, only their timers own the scratch state. It is freed when the last one expires.
std::shared_ptr<ScratchState> StateCache::keep_scratch() {
  std::shared_ptr<ScratchState> scratch = scratch_.lock();
  if (!scratch) scratch_ = scratch = std::make_shared<ScratchState>();
  loop_.post([&loop = loop_, scratch] { loop.add_timer(ScratchState::kLifetime, [scratch] {}); });
  return scratch;
}

}  // namespace clusterd
