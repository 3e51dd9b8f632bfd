#include "clusterd/runtime/mirror.h"

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <thread>
#include <utility>

#include "clusterd/runtime/answers.h"

namespace clusterd {
namespace {

constexpr int kRest = 9;  // times what the last copy took, before the next one
constexpr std::chrono::milliseconds kLeastRest{1};

}  // namespace

struct Mirror::Shared {
  std::function<Source()> source;  // the loop's only, and these two
  Position position;               // of the last copy
  ClusterTime time;

  std::mutex mutex;  // guards all below
  std::condition_variable came;
  bool closed = false;
  bool asked = false;
  std::optional<Image> fresh;  // its state is null when it is the one that was given last
  Clock::time_point not_before;
};

Mirror::Mirror(Loop& loop, std::function<Source()> source, Duration patience,
               std::shared_ptr<Archive> archive)
    : loop_(loop),
      patience_(patience),
      archive_(std::move(archive)),
      shared_(std::make_shared<Shared>()) {
  shared_->source = std::move(source);
}

Mirror::~Mirror() = default;

void Mirror::copy(Shared& shared) {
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
  shared.asked = false;
  shared.not_before = end + std::max<Clock::duration>(kRest * (end - begin), kLeastRest);
  shared.came.notify_all();
}

// The old state ends here, not on the loop.
void Mirror::adopt(Image fresh) {
  if (!fresh.state) fresh.state = image_->state;
  image_ = std::move(fresh);
}

bool Mirror::refresh() {
  std::unique_lock<std::mutex> lock(shared_->mutex);
  if (!shared_->asked) {
    // What came too late for the one who had asked; the next copy may build on it.
    if (shared_->fresh) adopt(*std::exchange(shared_->fresh, std::nullopt));
    const auto not_before = shared_->not_before;
    lock.unlock();
    std::this_thread::sleep_until(not_before);
    lock.lock();
    shared_->asked = true;
    asked_at_ = Clock::now();
    loop_.post([weak = std::weak_ptr<Shared>(shared_)] {
      if (const auto shared = weak.lock()) copy(*shared);
    });
  }
  // Who asks while the loop still owes an answer does not wait for it as long again.
  shared_->came.wait_until(lock, asked_at_ + patience_,
                           [&] { return shared_->closed || shared_->fresh.has_value(); });
  if (!shared_->fresh) return false;
  adopt(*std::exchange(shared_->fresh, std::nullopt));
  return true;
}

void Mirror::close() {
  const std::lock_guard<std::mutex> lock(shared_->mutex);
  shared_->closed = true;
  shared_->came.notify_all();
}

Mirror::Ask Mirror::look() {
  return [this, present = refresh()](const ControlRequest& request) {
    return answer_of(request, present);
  };
}

ControlReply Mirror::query(const ControlRequest& request) {
  if (refresh()) return answer_of(request, true);
  return {ReplyCode::unavailable,
          "the main loop of clusterd does not respond: see `journalctl -u clusterd`, or run the "
          "command on another node"};
}

ControlReply Mirror::answer_of(const ControlRequest& request, bool present) {
  if (!image_) {
    return {ReplyCode::unavailable, "the daemon is busy and has told nothing yet", {}, false};
  }
  LocalView local = image_->local;
  const auto age = std::chrono::duration_cast<Duration>(Clock::now() - image_->at);
  if (!present) {
    local.active = false;
    local.group.clear();
    local.waiting = "the daemon has not answered for " + std::to_string(age.count() / 1000) +
                    " s: what stands here is the last it told";
  }
  return answer(request, *image_->state, local, image_->now + age, reserve_, archive_.get());
}

}  // namespace clusterd
