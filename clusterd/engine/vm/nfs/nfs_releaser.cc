#include "clusterd/engine/vm/nfs/nfs_releaser.h"

#include <algorithm>
#include <iterator>

#include "clusterd/engine/vm/nfs/nfs_owners.h"

namespace clusterd {
namespace {

constexpr Duration kFirstNfsRetry{1000};
constexpr Duration kLongestNfsRetry{15000};

// Returns whether a release would work if the boot had an owner of its own.
bool gains_from_own_owner(const ClusterState& state, const NfsMount& mount, ClusterTime now) {
  return (mount.obstacle == NfsObstacle::none || mount.obstacle == NfsObstacle::usual_owner) &&
         !has_refused_recently(state, mount.server, now);
}

}  // namespace

void NfsReleaser::on(StepContext& context, const NfsOwnerReleased& event) {
  const auto attempt = std::ranges::find(attempts_, event.request, &Attempt::request);
  if (attempt == attempts_.end()) return;
  attempt->result = event;
  if (event.outcome != NfsOutcome::failed) return;
  attempt->next = context.now() + backoff(kFirstNfsRetry, kLongestNfsRetry, ++attempt->failures);
}

void NfsReleaser::reconcile(StepContext& context) {
  if (!context.synced()) return;
  choose_owner(context);
  report_client(context);
  const std::vector<NfsRelease>& releases = context.state().nfs.releases;
  std::erase_if(attempts_, [&](const Attempt& attempt) {
    return std::ranges::count(releases, attempt.request, &NfsRelease::request) == 0;
  });
  for (const NfsRelease& release : releases) pursue(context, release);
}

// With the usual owner, a reboot ends the locks of the previous boot. With an owner for each boot,
// only a release does. All mounts of a host have the same kind.
void NfsReleaser::choose_owner(StepContext& context) {
  const ClusterState& state = context.state();
  const bool has_mounts = observed_ && !observed_->mounts.empty();
  bool usual = state.feature_level < kNfsReleaseLevel;
  if (!usual && has_mounts) {
    usual = std::ranges::none_of(observed_->mounts, [&](const NfsMount& mount) {
      return gains_from_own_owner(state, mount, context.cluster_now());
    });
  } else if (!usual && nfs_client_of(state, context.self_boot()) != nullptr && usual_owner_) {
    return;  // the mounts have gone, as in a shutdown, and the choice was made for them
  }
  if (usual_owner_ == usual) return;
  usual_owner_ = usual;
  context.emit(WatchNfsClient{usual});
}

// A boot without mounts stays out of the log, unless a release waits for its report.
void NfsReleaser::report_client(StepContext& context) const {
  const ClusterState& state = context.state();
  if (!observed_ || state.feature_level < kNfsReleaseLevel) return;
  const auto is_of_this_node = [&](const NfsRelease& release) {
    return release.request.dead.node == context.self().node;
  };
  const ReportNfsClient* logged = nfs_client_of(state, context.self_boot());
  const bool is_needed =
      logged != nullptr
          ? *logged != *observed_
          : !observed_->mounts.empty() || std::ranges::any_of(state.nfs.releases, is_of_this_node);
  if (is_needed) context.propose(*observed_);
}

void NfsReleaser::pursue(StepContext& context, const NfsRelease& release) {
  const ClusterState& state = context.state();
  const ReleaseNfsOwner& request = release.request;
  auto attempt = std::ranges::find(attempts_, request, &Attempt::request);
  if (attempt != attempts_.end() && attempt->result &&
      (attempt->result->outcome != NfsOutcome::failed || !release.has_failed)) {
    context.propose(*attempt->result);
  }
  if (!context.may_act() || !context.may_begin(request.death)) return;
  if (!is_nfs_release_due(state, request)) return;
  const FlatSet<NodeId> users = nfs_users(state, request.mount.server);
  const auto self = std::ranges::find(users, context.self().node);
  if (self == users.end()) return;
  if (attempt == attempts_.end()) {
    const Duration delay = kNfsReleaseStagger * std::distance(users.begin(), self);
    attempt = attempts_.insert(attempts_.end(), {request, context.now() + delay, 0, std::nullopt});
  }
  if (!attempt->next) return;
  if (context.now() < *attempt->next) return context.wake_at(*attempt->next);
  attempt->next.reset();
  context.emit(ReleaseNfsOwner(request));
}

}  // namespace clusterd
