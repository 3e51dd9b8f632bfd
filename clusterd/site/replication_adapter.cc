#include "clusterd/site/replication_adapter.h"

#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <utility>

namespace clusterd::site {

// Posts ReplicationConfigured for a revision when the work that it or an earlier one has retired
// has ended. Thread-safe.
class ReplicationAdapter::Acknowledgments : public std::enable_shared_from_this<Acknowledgments> {
 public:
  explicit Acknowledgments(std::function<void(ReplicationEvent)> post) : post_(std::move(post)) {}

  // The revision is not acknowledged while a copy of the result exists.
  std::shared_ptr<void> hold(std::uint64_t revision) {
    const std::lock_guard lock(mutex_);
    pending_[revision] = false;
    return {this, [self = shared_from_this(), revision](void*) { self->release(revision); }};
  }

 private:
  void release(std::uint64_t revision) {
    const std::lock_guard lock(mutex_);
    pending_[revision] = true;
    std::optional<std::uint64_t> complete;
    for (; !pending_.empty() && pending_.begin()->second; pending_.erase(pending_.begin())) {
      complete = pending_.begin()->first;
    }
    if (complete) post_(ReplicationConfigured{*complete});
  }

  const std::function<void(ReplicationEvent)> post_;
  std::mutex mutex_;
  std::map<std::uint64_t, bool> pending_;  // true: released, but an earlier one is not
};

ReplicationAdapter::ReplicationAdapter(std::shared_ptr<block::JobRunner> runner,
                                       block::SeedDisks seed, Sink<ReplicationEvent>& sink)
    : runner_(std::move(runner)),
      post_([jobs = runner_, &sink](ReplicationEvent event) {
        jobs->unless_closed([&] { sink.post(std::move(event)); });
      }),
      acknowledgments_(std::make_shared<Acknowledgments>(post_)),
      sending_(runner_, post_),
      receiving_(runner_, post_, std::move(seed)) {}

ReplicationAdapter::~ReplicationAdapter() {
  runner_->close();
}

void ReplicationAdapter::configure(const ConfigureReplication& request) {
  const std::shared_ptr<void> hold = acknowledgments_->hold(request.revision);
  // The jobs of an earlier daemon may still have a capture open, or write to a replica.
  runner_->hold_until_cleanup(hold);
  mirrored_.configure(request, hold);
  sending_.configure(request, hold);
  receiving_.configure(request, hold);
}

void ReplicationAdapter::run(const RunReplicationTask& request) {
  if (mirrored_.run(request)) return;
  switch (request.kind) {
    case ReplicationTaskKind::final_delta:
      return sending_.run(request);
    case ReplicationTaskKind::activate:
      return receiving_.run(request);
  }
}

std::string ReplicationAdapter::serve(const std::string& peer, std::string_view body) {
  return receiving_.serve(peer, body);
}

}  // namespace clusterd::site
