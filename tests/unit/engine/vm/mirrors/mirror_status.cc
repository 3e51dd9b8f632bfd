// Tests the status, the alarms and the tasks of mirrors, and that the remedy of an alarm ends it.
#include "clusterd/engine/vm/mirrors/mirror_status.h"

#include "clusterd/base/serialize.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/codec/json_status.h"
#include "clusterd/engine/admin/commands/state_size.h"
#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/tasks.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/engine/vm/mirrors/transitions.h"
#include "clusterd/notices/mirror_status.h"
#include "clusterd/notices/mirrors.h"
#include "clusterd/notices/status.h"
#include "tests/support/logged_cluster.h"
#include "tests/support/mirror_records.h"

namespace mirror_status_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// web runs on n1, from a mirror on n1 and n2.
struct MirrorStatusBench : LoggedCluster {
  MirrorStatusBench() {
    add_mirror(*this, "m", "n1", "n2", "web");
    for (auto& [id, one] : state().nodes) one.facts.votes = {1, 2};
    // A downtime is predicted from the measured detection, fence query and start.
    local.detection = Duration(2000);
    node_state("n1").device_status.at("bmc-n1").query_duration = Duration(300);
    record(state(), EventKind::vm_starting, n1, web, {});
    wait(Duration(1000));
    record(state(), EventKind::vm_running, n1, web, {});
    mirror().declared_at = now();
  }

  Mirror& mirror() { return state().mirrors.at("m"); }
  MirrorFacts& facts(NodeId id) { return copy_facts(mirror(), id); }
  StatusReport status() { return report_current_status(state(), local, now(), nullptr); }
  MirrorReport shown() { return status().mirrors.at(0); }
  std::string condition() { return std::string(yaml_value(shown().state)); }
  // Returns the codes of the mirror's alarms, without their prefix.
  std::string alarms() {
    constexpr std::string_view kPrefix = "alarm_mirror_";
    std::string codes;
    for (const Notice& alarm : status().alarms) {
      if (!alarm.code().starts_with(kPrefix)) continue;
      codes.append(codes.empty() ? "" : " ").append(alarm.code().substr(kPrefix.size()));
    }
    return codes;
  }
  bool raises(NoticeCode code) {
    return std::ranges::any_of(status().alarms, [&](const Notice& alarm) { return alarm == code; });
  }

  // Both nodes send their facts until those cause no further change.
  void report() {
    for (OpId before; std::exchange(before, mirror().revision) != mirror().revision;) {
      for (const NodeId id : {n1, n2}) {
        if (synced_member(state(), id) == nullptr) continue;
        must(ReportMirror{"m", {mirror().revision, facts(id), std::nullopt, verifying}}, id);
      }
    }
  }
  void resync(std::uint64_t remaining) {
    const bool done = remaining == 0;
    facts(n1).link = done ? MirrorLink::connected : MirrorLink::sync_source;
    facts(n2).link = done ? MirrorLink::connected : MirrorLink::sync_target;
    facts(n1).peer_disk = facts(n2).disk = done ? MirrorDisk::up_to_date : MirrorDisk::inconsistent;
    facts(n2).peer_disk = MirrorDisk::up_to_date;
    facts(n1).out_of_sync = remaining;
    facts(n1).permit = !done;
    report();
  }
  void discard_second_copy() {
    must(MirrorCommandEntry{"m", MirrorCommandKind::resync, "n2"});
    facts(n2) = {.volume = MirrorVolume::no_metadata, .configured = true};
    report();
    facts(n2).volume = MirrorVolume::present;
    resync(gib(1));
    resync(0);
  }
  void begin_verification() {
    must(MirrorCommandEntry{"m"});
    verifying = mirror().verification.value().task;
    facts(n1).link = MirrorLink::verifying;
    facts(n1).unverified = gib(1) - 4096;
    report();
  }
  void end_verification(bool complete, std::uint64_t differing) {
    facts(n1).link = MirrorLink::connected;
    facts(n1).verified = complete;
    facts(n1).out_of_sync = differing;
    report();
  }
  TaskOutcome outcome(const TaskId& id) { return find_task(state(), id)->result.value().outcome; }

  LocalView local{.quorate = true, .active = true};
  std::optional<TaskId> verifying;
};

}  // namespace

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: two connected copies protect their VM") {
  CHECK(condition() == "healthy");
  CHECK(alarms().empty());
  CHECK(shown().vm == "web");
  CHECK(shown().writable);
  CHECK(status().coverage.recovered == 1);
  CHECK(status().vms.at(0).downtime);
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: an old report does not make a mirror healthy") {
  SECTION("the peer is lost") {
    lose("n2");
  }
  SECTION("the peer is dead") {
    record_death("n2");
  }
  SECTION("the peer has rebooted") {
    come_back("n2");
  }
  SECTION("its daemon is down") {
    state().view.voters.erase(n2);
  }
  SECTION("its daemon has restarted") {
    state().view.voters.at(n2).incarnation = Incarnation(9);
  }
  SECTION("it does not confirm delivery") {
    local.unconfirmed = {n2};
  }
  SECTION("its report precedes the last change") {
    mirror().copies.at(n2).observed->revision = {};
    wait(std::chrono::minutes(1));
  }
  CHECK(shown().state <= MirrorCondition::degraded);
  CHECK_FALSE(shown().copies.at(1).usable);
  CHECK(shown().copies.at(1).disk.empty());
  CHECK(alarms() == "degraded");
  CHECK_FALSE(status().vms.at(0).downtime);
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: a node that is not synced gives no advice") {
  SECTION("the mirror was healthy") {}
  SECTION("a copy had diverged") {
    mirror().copies.at(n2).state = CopyState::diverged;
  }
  local.active = false;
  CHECK(condition() == "unknown");
  CHECK_FALSE(shown().writable);
  CHECK_FALSE(shown().copies.at(1).problem);
  CHECK(alarms().empty());
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: a fault that one node reports is enough") {
  SECTION("the link") {
    facts(n2).link = MirrorLink::connecting;
  }
  SECTION("the disk of its peer") {
    facts(n1).peer_disk = MirrorDisk::diskless;
  }
  SECTION("its own disk") {
    facts(n1).disk = MirrorDisk::diskless;
  }
  SECTION("foreign settings") {
    facts(n1).configured = false;
  }
  SECTION("the log alone") {
    mirror().copies.at(n2).state = CopyState::stale;
  }
  CHECK(condition() == "degraded");
  CHECK(status().coverage.unprotected.at("one_copy") == 1);
  CHECK(raises(notice::alarm_vms_unprotected));
  const ExplainReport explained = explain_vm(state(), local, "web", now()).value();
  CHECK(std::ranges::any_of(explained.reasons, [](const Notice& reason) {
    return reason == notice::mirror_state_explained;
  }));
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: held writes and failed actions raise alarms") {
  mirror().copies.at(n2).observed->failure = MirrorFailure{MirrorAction::extend, "no space"};
  CHECK(alarms() == "problem");
  facts(n1).suspended = true;
  CHECK(alarms() == "suspended problem");
  CHECK_FALSE(shown().writable);
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: a guest without its disk depends on the link") {
  facts(n1).disk = MirrorDisk::diskless;
  CHECK(alarms() == "degraded problem");
  CHECK(shown().writable);
  facts(n1).link = MirrorLink::connecting;
  facts(n1).peer_disk = MirrorDisk::unknown;
  facts(n1).suspended = true;
  CHECK(alarms() == "unavailable problem");
  CHECK_FALSE(shown().writable);
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: a mirror without a record is listed") {
  state().mirrors.clear();
  CHECK(condition() == "preparing");
  CHECK(shown().copies.size() == 2);
  CHECK(alarms() == "degraded");
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: a resync is critical only once it stalls") {
  make_stale(mirror(), n2, now());
  resync(8192);
  resync(2048);
  const TaskId id = mirror().resync.value();
  CHECK(shown().resync == BackupProgress{6144, 8192});
  CHECK(find_task(state(), id)->status->node == n1);
  CHECK(status().coverage.unprotected.at("resyncing") == 1);
  CHECK(alarms() == "degraded");
  CHECK_FALSE(raises(notice::alarm_vms_unprotected));
  CHECK(deliver(CancelTaskEntry{id}).rejection == notice::mirror_task_needed);
  CHECK(deliver(MirrorCommandEntry{"m"}).rejection);

  wait(kBlockedTaskLimit);
  must(ExpireTask{id});
  CHECK(raises(notice::alarm_vms_unprotected));

  resync(0);
  CHECK(outcome(id) == TaskOutcome::succeeded);
  CHECK(state().tasks.open.empty());
  CHECK(alarms().empty());
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: a first copy is quiet while it progresses") {
  make_stale(mirror(), n2, now());
  mirror().is_new = true;
  resync(8192);
  resync(4096);
  const auto lacks_reserve = [&] {
    const Reserve reserve = reserve_of(state(), now());
    const StatusReport shown = report_current_status(state(), local, now(), &reserve);
    CHECK_FALSE(shown.reserve.value().ok);
    return std::ranges::any_of(shown.alarms, [](const Notice& alarm) {
      return alarm == notice::alarm_reserve_insufficient;
    });
  };
  CHECK(condition() == "resyncing");
  CHECK(status().coverage.recovered == 0);
  CHECK(alarms().empty());
  CHECK_FALSE(lacks_reserve());
  SECTION("it does not hide another shortage") {
    state().config.cluster.reserve_host_failures = 2;
  }
  SECTION("it stalls") {
    wait(std::chrono::minutes(3));
    CHECK(alarms() == "degraded");
  }
  SECTION("it takes more than a day") {
    wait(std::chrono::hours(25));
    resync(2048);
    CHECK(alarms() == "degraded");
  }
  SECTION("a later resynchronization is not the first") {
    resync(0);
    make_stale(mirror(), n2, now());
    resync(8192);
    resync(4096);
    CHECK(alarms() == "degraded");
  }
  CHECK(lacks_reserve());
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: the report about a change has a time limit") {
  const std::string name = "m";
  MirrorTransitions(state(), name).enter(MirrorPhase::mirrored);
  mirror().copies.at(n2).observed->revision = {};
  CHECK(condition() == "unknown");
  CHECK(alarms().empty());
  CHECK_FALSE(raises(notice::alarm_vms_unprotected));
  SECTION("it does not come") {
    wait(std::chrono::seconds(31));
  }
  SECTION("the last one has shown a fault") {
    facts(n2).link = MirrorLink::connecting;
  }
  CHECK(alarms() == "degraded");
  CHECK(raises(notice::alarm_vms_unprotected));
}

TEST_CASE_METHOD(MirrorStatusBench,
                 "mirror status: accept ends the alarm about a stale last copy") {
  make_stale(mirror(), n2, now());
  dies("n1");
  report();
  CHECK(alarms() == "unavailable");
  CHECK(shown().reason.value().contains(notice::mirror_state_copy_down));
  CHECK(shown().copies.at(1).stale_since == now());
  must(MirrorCommandEntry{"m", MirrorCommandKind::accept, "n2"});
  facts(n2).primary = true;
  report();
  CHECK(shown().writable);
  CHECK(alarms() == "diverged");
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: undecided data needs its peer or accept") {
  make_stale(mirror(), n2, now());
  mirror().phase = MirrorPhase::undecided;
  for (auto& [id, copy] : mirror().copies) copy.state = CopyState::undecided;
  CHECK(condition() == "preparing");
  SECTION("the peer is dead") {
    record_death("n1");
  }
  SECTION("the peer is up, but not connected") {
    vm_state("web").holders.clear();
    facts(n1).primary = false;
  }
  CHECK(alarms() == "unavailable");
  state().view.authority = Authority::pending;
  CHECK(shown().reason == view_blocker(state()));
  state().view.authority = Authority::committed;
  must(MirrorCommandEntry{"m", MirrorCommandKind::accept, "n2"});
  report();
  CHECK(alarms() == "diverged");
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: accept and resync end a split brain") {
  vm_state("web").holders.clear();
  mirror().phase = MirrorPhase::undecided;
  for (auto& [id, copy] : mirror().copies) {
    copy.state = CopyState::undecided;
    facts(id).link = MirrorLink::standalone;
    facts(id).split_brain = true;
  }
  CHECK(alarms() == "split_brain");
  must(MirrorCommandEntry{"m", MirrorCommandKind::accept, "n1"});
  report();
  CHECK(condition() == "conflict");
  CHECK(alarms() == "diverged");
  discard_second_copy();
  CHECK(alarms().empty());
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: resync ends the alarm about a difference") {
  begin_verification();
  CHECK(shown().verify == BackupProgress{4096, gib(1)});
  CHECK(condition() == "healthy");
  SECTION("of a complete verification") {
    end_verification(true, 4096);
  }
  SECTION("of an interrupted one") {
    end_verification(false, 4096);
  }
  CHECK(alarms() == "differing");
  CHECK_FALSE(raises(notice::alarm_vms_unprotected));
  make_stale(mirror(), n2, now());
  CHECK(condition() == "differing");
  CHECK(alarms() == "degraded differing");
  CHECK(raises(notice::alarm_vms_unprotected));
  discard_second_copy();
  CHECK(alarms().empty());
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: only a complete verification counts") {
  wait(2 * state().config.mirrors.at("m").verify_every);
  CHECK(alarms().empty());
  wait(Duration(1));
  CHECK(raises(notice::alarm_mirror_unverified));
  begin_verification();
  must(CancelTaskEntry{*verifying});
  CHECK(outcome(*verifying) == TaskOutcome::cancelled);
  CHECK(state().tasks.open.empty());
  CHECK(alarms() == "unverified");
  end_verification(false, 0);
  begin_verification();
  end_verification(true, 0);
  CHECK(shown().verified == now());
  CHECK(alarms().empty());
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: copies of unknown history must be compared") {
  begin_verification();
  end_verification(true, 0);
  const std::string name = "m";
  MirrorTransitions(state(), name).distrust();
  report();
  verifying = mirror().verification.value().task;
  CHECK(raises(notice::alarm_mirror_uncompared));
  SECTION("after a cancelled verification") {
    must(CancelTaskEntry{*verifying});
  }
  SECTION("after an interrupted one") {
    end_verification(false, 0);
  }
  CHECK(alarms() == "uncompared");
  begin_verification();
  end_verification(true, 0);
  CHECK(alarms().empty());
}

TEST_CASE_METHOD(MirrorStatusBench, "mirror status: a saved status keeps the state of the copies") {
  make_stale(mirror(), n1, now());
  const MirrorReport saved = std::get<StatusReport>(read_status(to_json(status()))).mirrors.at(0);
  CHECK(saved.name == "m");
  CHECK(saved.primary == "n2");
  CHECK(saved.copies.at(0).state == CopyState::stale);
  CHECK_FALSE(saved.copies.at(0).usable);
  CHECK(saved.copies.at(1).usable);
}

TEST_CASE_METHOD(MirrorStatusBench,
                 "state size: the largest record of a mirror is within its budget") {
  begin_verification();
  const std::string text(kMirrorProblemLimit, 'x');
  for (auto& [id, copy] : mirror().copies) {
    copy.stale_since = now();
    copy.observed->facts.problem = text;
    copy.observed->failure = MirrorFailure{MirrorAction::attach, text};
  }
  Configuration without = state().config;
  without.mirrors.clear();
  CHECK(encoded_size(state().config.mirrors) + encoded_size(state().mirrors) +
            encoded_size(state().tasks) + 2 * limits::kName <
        snapshot_budget(state(), state().config) - snapshot_budget(state(), without));
}

}  // namespace mirror_status_test
