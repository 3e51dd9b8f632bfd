#include "clusterd/runtime/state_cache.h"

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <thread>
#include <utility>

#include "clusterd/notices/runtime.h"
#include "clusterd/runtime/read_requests.h"

namespace clusterd {
namespace {

// The pause between two copies is this multiple of the time that the first one took.
constexpr int kCooldownFactor = 9;
constexpr std::chrono::milliseconds kMinCooldown{1};

}  // namespace

struct StateCache::Shared {
  std::function<Source()> source;  // only the loop uses these three fields
  Position position;               // of the last copy
  ClusterTime time;

  std::mutex mutex;  // guards all below
  std::condition_variable copied;
  bool closed = false;
  bool requested = false;
  std::optional<Image> fresh;  // its state is null if unchanged since the previous copy
  Clock::time_point not_before;
};

StateCache::StateCache(Loop& loop, std::function<Source()> source, Duration timeout,
                       std::shared_ptr<Archive> archive)
    : loop_(loop),
      timeout_(timeout),
      archive_(std::move(archive)),
      shared_(std::make_shared<Shared>()) {
  shared_->source = std::move(source);
}

StateCache::~StateCache() = default;

void StateCache::copy(Shared& shared) {
  const auto begin = Clock::now();
  Source source = shared.source();
  Image image{nullptr, std::move(source.local), source.now, begin};
  const bool same = shared.position == source.state.position && shared.time == source.state.time;
  if (!same || source.state.position == Position{}) {
    image.state = std::make_shared<const ClusterState>(source.state);
    shared.position = source.state.position;
    shared.time = source.state.time;
  }
  const auto end = Clock::now();
  const std::lock_guard<std::mutex> lock(shared.mutex);
  shared.fresh = std::move(image);
  shared.requested = false;
  shared.not_before =
      end + std::max<Clock::duration>(kCooldownFactor * (end - begin), kMinCooldown);
  shared.copied.notify_all();
}

// The previous copy is freed here, so that the loop does not pay for it.
void StateCache::adopt(Image fresh) {
  if (!fresh.state) fresh.state = image_->state;
  image_ = std::move(fresh);
}

bool StateCache::refresh() {
  std::unique_lock<std::mutex> lock(shared_->mutex);
  if (!shared_->requested) {
    // Adopt a copy that arrived after its timeout: the next one omits the state if that is
    // unchanged.
    if (shared_->fresh) adopt(*std::exchange(shared_->fresh, std::nullopt));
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
  if (!shared_->fresh) return false;
  adopt(*std::exchange(shared_->fresh, std::nullopt));
  return true;
}

void StateCache::close() {
  const std::lock_guard<std::mutex> lock(shared_->mutex);
  shared_->closed = true;
  shared_->copied.notify_all();
}

StateCache::Responder StateCache::responder() {
  return [this, current = refresh()](const ControlRequest& request) {
    return serve(request, current);
  };
}

ControlReply StateCache::query(const ControlRequest& request) {
  if (refresh()) return serve(request, true);
  return {ReplyCode::unavailable, {notice::main_loop_unresponsive()}};
}

ControlReply StateCache::serve(const ControlRequest& request, bool current) {
  if (!image_) return {ReplyCode::unavailable, {notice::main_loop_unresponsive()}};
  LocalView local = image_->local;
  const auto age = std::chrono::duration_cast<Duration>(Clock::now() - image_->at);
  if (!current) {
    local.active = false;
    local.group.clear();
    local.waiting = notice::cached_state_outdated(age);
  }
  return serve_query(request, *image_->state, local, image_->now + age, reserve_, archive_.get());
}

}  // namespace clusterd
