#include "clusterd/engine/vm/nfs/nfs_owners.h"

#include "clusterd/engine/admin/commands/node_observer.h"
#include "clusterd/engine/cluster/fencing/apply_fencing.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/disks/disk_monitor.h"
#include "clusterd/engine/vm/disks/disk_state.h"
#include "clusterd/engine/vm/nfs/nfs_releaser.h"
#include "clusterd/engine/vm/nfs/nfs_status.h"
#include "clusterd/notices/nfs.h"
#include "tests/support/component_bench.h"

namespace nfs_owners_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

constexpr const char* kServer = "192.0.2.9:2049";

ReportNfsClient client_with_kernel(BootId kernel) {
  return {kernel, {{kServer, 2, "Linux NFSv4.2 " + kernel.str() + "/host", NfsObstacle::none}}};
}

// All three nodes have logged an owner of their own.
struct NfsBench : ComponentBench {
  NfsReleaser releaser;
  const NodeBoot third = cluster.host("n3");
  const MachineId third_machine = cluster.node_state("n3").machine;
  const DiskStatus on_nfs{.lock = DiskLock::leased, .lease = 90s, .nfs_server = kServer};

  NfsBench() {
    cluster.state().feature_level = kNfsReleaseLevel;
    for (const char* name : {"n1", "n2", "n3"}) {
      cluster.must(client_with_kernel(cluster.host(name).boot), cluster.node_id(name));
    }
  }
  NfsState& nfs() { return cluster.state().nfs; }
  void step(Duration elapsed = Duration(0)) {
    next_step(elapsed);
    releaser.reconcile(*this);
  }
  void third_dies(DeathCause cause = DeathCause::fenced) {
    cluster.state().view.remove(n3);
    record_death(cluster.state(), kNodeObserver, third, cause, notice::nfs_no_survivor());
  }
  // Changes the view directly, because an InstallView would lower the feature level.
  void third_returns(BootId boot) {
    cluster.node_state("n3").boot = boot;
    cluster.state().view.voters[n3] = {boot, Incarnation(77), third_machine, MemberPhase::synced};
  }
  void server_replies(NfsOutcome outcome) {
    cluster.must(NfsOwnerReleased{nfs().releases.at(0).request, outcome, "STATUS"});
  }
  Notice forecast(const FlatSet<NodeId>& down = {}) {
    return forecast_nfs_lock(state(), self_boot(), on_nfs, down).text;
  }
  Notice waits_because(const Notice& reason) const {
    return notice::nfs_locks_expire("n1", kServer, on_nfs.lease, reason);
  }
  std::vector<Notice> alarms() {
    std::vector<Notice> found;
    report_nfs_alarms(state(), cluster_now(), found);
    return found;
  }
};

}  // namespace

TEST_CASE_METHOD(NfsBench, "nfs owners: every confirmation but an operator's causes a release") {
  using enum DeathCause;
  const DeathCause cause = GENERATE(fenced, found_off, new_boot, watchdog, operator_confirmation);
  step();
  CHECK(none<ReleaseNfsOwner>());
  third_dies(cause);
  step();
  CHECK(all<ReleaseNfsOwner>().size() == (cause == operator_confirmation ? 0U : 1U));
  CHECK_FALSE(nfs().clients.contains(n3));
}

TEST_CASE_METHOD(NfsBench, "nfs owners: a renewed boot does not end the owner of its kernel") {
  cluster.must(client_with_kernel(another_boot()), n3);
  third_dies();
  CHECK(nfs().releases.empty());
}

TEST_CASE_METHOD(NfsBench, "nfs owners: a later boot on the same kernel cancels the release") {
  third_dies(DeathCause::new_boot);
  third_returns(another_boot());
  step();
  CHECK(none<ReleaseNfsOwner>());
  const bool same_kernel = GENERATE(true, false);
  cluster.must(ReportNfsClient{same_kernel ? third.boot : another_boot(), {}}, n3);
  step();
  CHECK(none<ReleaseNfsOwner>() == same_kernel);
}

TEST_CASE_METHOD(NfsBench, "nfs owners: an owner that another node uses is kept") {
  cluster.must(ReportNfsClient{another_boot(), client_with_kernel(third.boot).mounts}, n2);
  third_dies();
  CHECK(nfs().releases.empty());
}

TEST_CASE_METHOD(NfsBench, "nfs owners: a dead boot that is in the view keeps its locks") {
  third_dies();
  third_returns(third.boot);
  step();
  CHECK(none<ReleaseNfsOwner>());
}

TEST_CASE_METHOD(NfsBench, "nfs owners: a release waits for quorum and for the other members") {
  third_dies();
  all_applied = false;
  step();
  CHECK(none<ReleaseNfsOwner>());
  all_applied = true;
  membership.quorum.quorate = false;
  step();
  CHECK(none<ReleaseNfsOwner>());
  membership.quorum.quorate = true;
  step();
  CHECK(only<ReleaseNfsOwner>().dead == third);
  step(1min);
  CHECK(none<ReleaseNfsOwner>());
}

TEST_CASE_METHOD(NfsBench, "nfs owners: a failure is logged once, and repeated until it ends") {
  third_dies();
  step();
  const ReleaseNfsOwner request = only<ReleaseNfsOwner>();
  releaser.on(*this, {request, NfsOutcome::failed, "no reply"});
  step();
  cluster.must(only<NfsOwnerReleased>(), n1);
  CHECK(alarms() == std::vector{notice::nfs_release_failed("n3", kServer, "no reply")});
  CHECK(forecast() == waits_because(notice::nfs_release_pending("no reply")));
  step(kProposalTimeout);
  CHECK(only<ReleaseNfsOwner>() == request);
  CHECK(none<NfsOwnerReleased>());
  releaser.on(*this, {request, NfsOutcome::released, ""});
  step();
  const NfsOwnerReleased success = only<NfsOwnerReleased>();
  cluster.must(success, n1);
  cluster.must(NfsOwnerReleased{request, NfsOutcome::refused, "late"}, n2);
  CHECK(alarms().empty());
  CHECK(forecast() == notice::nfs_locks_released("n1", kServer));
}

TEST_CASE_METHOD(NfsBench, "nfs owners: a second owner of the same boot does not hide a refusal") {
  ReportNfsClient renamed = client_with_kernel(third.boot);
  renamed.mounts.push_back(renamed.mounts.front());
  renamed.mounts.back().owner += "-renamed";
  cluster.must(renamed, n3);
  third_dies();
  server_replies(NfsOutcome::refused);
  server_replies(NfsOutcome::released);
  CHECK(forecast() == waits_because(notice::nfs_server_refuses("STATUS")));
}

TEST_CASE_METHOD(NfsBench, "nfs owners: the release of a boot that may have unmounted is no test") {
  const bool has_refused = GENERATE(true, false);
  if (has_refused) nfs().replies[kServer] = {true, "STATUS", cluster.host("n2"), state().time};
  const Notice before = forecast();
  const ClusterTime began = state().time;
  const bool has_shut_down = GENERATE(true, false);
  if (has_shut_down) cluster.node_state("n3").stopping_boot = third.boot;
  third_dies(has_shut_down ? DeathCause::found_off : DeathCause::new_boot);
  cluster.wait(100ms);
  server_replies(NfsOutcome::released);
  CHECK(forecast() == before);
  CHECK(has_released_since(state(), began) == !has_refused);
}

TEST_CASE_METHOD(NfsBench, "nfs owners: the pending releases are bounded") {
  nfs().releases.resize(kMaxNfsReleases);
  third_dies();
  CHECK(nfs().releases.size() == kMaxNfsReleases);
  CHECK(nfs().releases.back().request.dead == third);
}

TEST_CASE_METHOD(NfsBench, "nfs owners: a start that overlaps a release is repeated at once") {
  const VmOperation start = open_operation(VmOpKind::start);
  third_dies();
  cluster.wait(100ms);
  const bool released = GENERATE(true, false);
  server_replies(released ? NfsOutcome::released : NfsOutcome::refused);
  static_cast<void>(
      record_start_failure(state(), web_state(), start, StartError::image_locked, ""));
  CHECK((delaying_failure(state(), web_state(), n1, cluster_now()) == nullptr) == released);
}

TEST_CASE_METHOD(NfsBench, "nfs owners: a refusal brings back the usual owner for a month") {
  releaser.on(client_with_kernel(self().boot));
  step();
  CHECK_FALSE(only<WatchNfsClient>().usual_owner);
  third_dies();
  server_replies(NfsOutcome::refused);
  step();
  CHECK(only<WatchNfsClient>().usual_owner);
  CHECK(alarms() == std::vector{notice::nfs_release_refused(kServer, "STATUS")});

  SECTION("an unmount does not change that") {
    releaser.on(ReportNfsClient{self().boot, {}});
    step();
    CHECK(none<WatchNfsClient>());
  }
  SECTION("the alarm ends when all nodes have rebooted") {
    step(48h);
    CHECK(alarms().size() == 1);
    for (auto& [node, client] : nfs().clients) {
      client.report.mounts.at(0) = {kServer, 2, "", NfsObstacle::usual_owner};
    }
    CHECK(alarms().empty());
  }
  SECTION("only a success changes the forecast") {
    step(kNfsRefusalMemory);
    CHECK_FALSE(only<WatchNfsClient>().usual_owner);
    CHECK(forecast() == waits_because(notice::nfs_server_refuses("STATUS")));
  }
}

TEST_CASE_METHOD(NfsBench, "nfs owners: the forecast names what prevents a release") {
  cluster.must(ReportDisks{web, web_state().generation, {{"vda", on_nfs}}}, n1);
  CHECK(forecast() == notice::nfs_locks_released_untried("n1", kServer));
  CHECK(lock_lease(state(), web) == on_nfs.lease);
  third_dies();
  server_replies(NfsOutcome::released);
  CHECK(lock_lease(state(), web) == Duration(0));
  CHECK(forecast({n2, n3}) == waits_because(notice::nfs_no_survivor()));
  const auto [obstacle, reason] =
      GENERATE(std::pair(NfsObstacle::usual_owner, notice::nfs_usual_owner()),
               std::pair(NfsObstacle::version, notice::nfs_version_too_old()),
               std::pair(NfsObstacle::security, notice::nfs_security_unsupported()),
               std::pair(NfsObstacle::transport, notice::nfs_transport_unsupported()));
  const ReportNfsClient report{self().boot, {{kServer, 2, "", obstacle}}};
  cluster.must(report, n1);
  CHECK(forecast() == waits_because(reason));
  CHECK(lock_lease(state(), web) == on_nfs.lease);
  releaser.on(report);
  step();
  CHECK(only<WatchNfsClient>().usual_owner == (obstacle != NfsObstacle::usual_owner));
}

TEST_CASE_METHOD(NfsBench, "nfs owners: a cluster at level 3 logs nothing and keeps its owners") {
  nfs() = {};
  cluster.state().feature_level = 3;
  releaser.on(client_with_kernel(self().boot));
  step();
  CHECK(only<WatchNfsClient>().usual_owner);
  CHECK(none<ReportNfsClient>());
  CHECK(cluster.deliver(client_with_kernel(self().boot), n1).rejection);

  DiskMonitor monitor;
  monitor.reconcile(*this, VmScope::all());
  monitor.on(*this, ReportDisks{web, web_state().generation, {{"vda", on_nfs}}});
  monitor.reconcile(*this, {});
  CHECK(only<ReportDisks>().disks.at("vda").nfs_server.empty());
  cluster.must(only<ReportDisks>(), n1);
  step(kProposalTimeout);
  monitor.reconcile(*this, {});
  CHECK(none<ReportDisks>());

  cluster.state().feature_level = kNfsReleaseLevel;
  step(kProposalTimeout);
  monitor.reconcile(*this, {});
  CHECK_FALSE(only<WatchNfsClient>().usual_owner);
  CHECK(only<ReportNfsClient>().mounts.size() == 1);
  CHECK(only<ReportDisks>().disks.at("vda") == on_nfs);
}

}  // namespace nfs_owners_test
