// Tests the log entries and the planner of the jobs that create and delete volumes (V13).
#include "clusterd/engine/vm/volumes/volume_jobs.h"

#include "clusterd/notices/tasks.h"
#include "clusterd/notices/volumes.h"
#include "tests/support/mirror_records.h"
#include "tests/support/volume_records.h"

namespace volume_jobs_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

using Nodes = std::vector<NodeId>;

struct Jobs : LoggedCluster {
  Jobs() { add_storage(*this); }

  VolumeState& volumes() { return state().volumes; }
  OpId open(const VolumeOrder& order) { return open_volume_job(*this, order); }
  OpId start(const OpId& job, const std::string& on) { return start_volume_job(*this, job, on); }
  std::optional<Notice> rejection_of(const VolumeOrder& order) {
    return deliver(VolumeCommandEntry{order, 1}).rejection;
  }
  Nodes planned() {
    Nodes nodes;
    for (const StartVolumeJob& one : plan_volume_jobs(state())) nodes.push_back(one.on.node);
    return nodes;
  }
  void check_result(const OpId& job, TaskOutcome outcome, NoticeCode code) {
    CHECK_FALSE(volumes().jobs.contains(job));
    const Task* task = find_task(state(), TaskId{job});
    REQUIRE((task != nullptr && task->ended && task->result));
    CHECK(task->result->outcome == outcome);
    CHECK(task->result->notices.at(0) == code);
  }
};

}  // namespace

TEST_CASE_METHOD(Jobs, "volume jobs: a volume is recorded with its result, and only once") {
  const bool is_new = GENERATE(true, false);
  const OpId job = open(creation_of("a"));
  const OpId op = start(job, "n3");
  must(VolumeJobProgressed{op, 50}, n3);
  CHECK(find_task(state(), TaskId{job})->status->done > 0);
  CHECK(volumes().records.empty());
  must(VolumeJobEnded{op, is_new ? VolumeOutcome::created : VolumeOutcome::found, gib(2)}, n3);
  check_result(job, TaskOutcome::succeeded, is_new ? notice::volume_created : notice::volume_found);
  const Volume volume = volumes().records.at({"nfs", "a"});
  CHECK(volume.source == "/srv/a");
  CHECK(volume.size == gib(2));
  CHECK(volume.pristine.has_value() == is_new);
  CHECK(rejection_of(creation_of("a")) == notice::volume_recorded);
}

TEST_CASE_METHOD(Jobs, "volume jobs: a LUN with data is never recorded for a canary") {
  state().config.storage["san"].luns["a"] = "/dev/a";
  state().drill.run = DrillRun{VmId{numbered_uuid(7, 7)}};
  const bool is_canary = GENERATE(true, false);
  const std::string vm = is_canary ? canary_name(state().drill.run->canary) : "db";
  const OpId job = open({.volume = {"san", "a"}, .vm = vm, .source = "/dev/a"});
  must(VolumeJobEnded{start(job, "n3"), VolumeOutcome::found, gib(2)}, n3);
  CHECK(volumes().records.empty() == is_canary);
  if (is_canary) check_result(job, TaskOutcome::failed, notice::volume_unexpected);
}

TEST_CASE_METHOD(Jobs, "volume jobs: the same order joins the open job, and another is rejected") {
  VolumeOrder order = creation_of("a");
  const OpId job = open(order);
  CHECK(deliver(VolumeCommandEntry{order, 2}, n3).task == TaskId{job});
  order.size = gib(2);
  CHECK(rejection_of(order) == notice::volume_busy);
  CHECK(rejection_of(deletion_of("a")) == notice::volume_busy);
  CHECK(volumes().jobs.size() == 1);
}

TEST_CASE_METHOD(Jobs, "volume jobs: a creation needs its storage, an idle image and a free slot") {
  VolumeOrder order = creation_of("a");
  order.content.image = "/srv/web";
  vm_state("web").definition.disks.insert("/srv/web");
  CHECK(rejection_of(order) == notice::volume_image_in_use);
  order.volume.storage = "san";
  CHECK(rejection_of(order) == notice::volume_storage_unknown);
  state().config.storage["san"].luns["b"] = "/dev/b";
  CHECK(rejection_of(order) == notice::volume_not_declared);
  for (std::size_t i = 0; i < kMaxVolumeJobs; ++i) open(creation_of(std::to_string(i)));
  CHECK(rejection_of(creation_of("a")) == notice::volume_too_many_jobs);
}

TEST_CASE_METHOD(Jobs, "volume jobs: a job has one attempt, which only its executor can end") {
  const OpId job = open(creation_of("a"));
  const OpId op = start(job, "n3");
  const auto is_stale = [&](Body body, NodeId from) {
    return deliver(std::move(body), from).rejection == notice::task_entry_stale;
  };
  CHECK(planned().empty());
  CHECK(is_stale(StartVolumeJob{job, host("n2")}, n2));
  CHECK(is_stale(VolumeJobProgressed{op, 50}, n2));
  CHECK(is_stale(VolumeJobEnded{op, VolumeOutcome::created}, n2));
  CHECK(is_stale(VolumeJobEnded{job, VolumeOutcome::created}, n3));
}

TEST_CASE_METHOD(Jobs, "volume jobs: another node resumes only after the executor's death") {
  const OpId job = open(creation_of("a"));
  start(job, "n3");
  leaves_ring(n3);
  CHECK(holds_vms(state(), host("n3")));
  CHECK(planned().empty());
  CHECK(find_task(state(), TaskId{job})->status->activity == TaskActivity::blocked);
  must(forced(NodeCommandKind::confirm_dead, "n3"));
  CHECK(volumes().jobs.at(job).resumed);
  CHECK(planned() == Nodes{n2});
}

TEST_CASE_METHOD(Jobs, "volume jobs: each node is tried once if it lacks the image") {
  const OpId job = open(creation_of("a"));
  for (const char* name : {"n2", "n1", "n3"}) {
    REQUIRE(planned() == Nodes{node_id(name)});
    must(VolumeJobEnded{start(job, name), VolumeOutcome::unable, 0, "no image"}, node_id(name));
  }
  check_result(job, TaskOutcome::failed, notice::volume_job_failed);
}

TEST_CASE_METHOD(Jobs, "volume jobs: any other failure ends the job, and records nothing") {
  const auto fails = [&](const VolumeOrder& order, VolumeOutcome outcome, NoticeCode code) {
    const OpId job = open(order);
    must(VolumeJobEnded{start(job, "n2"), outcome});
    check_result(job, TaskOutcome::failed, code);
    CHECK_FALSE(volumes().records.contains(order.volume));
  };
  VolumeOrder order = creation_of("a");
  fails(order, VolumeOutcome::failed, notice::volume_job_failed);
  fails(order, VolumeOutcome::unexpected, notice::volume_unexpected);
  fails(order, VolumeOutcome::missing, notice::volume_missing);
  // The cluster knows this disk under another name.
  create_test_volume(*this, "b");
  order.source = "/srv/b";
  fails(order, VolumeOutcome::missing, notice::volume_vanished);
}

TEST_CASE_METHOD(Jobs, "volume jobs: a cancelled creation stays open until its attempt has ended") {
  const OpId queued = open(creation_of("a"));
  must(CancelTaskEntry{TaskId{queued}});
  check_result(queued, TaskOutcome::cancelled, notice::volume_job_cancelled);

  const OpId job = open(creation_of("a"));
  const OpId op = start(job, "n2");
  must(CancelTaskEntry{TaskId{job}});
  CHECK(rejection_of(creation_of("a")) == notice::volume_busy);
  SECTION("the attempt stops") {
    must(VolumeJobEnded{op, VolumeOutcome::failed});
    check_result(job, TaskOutcome::cancelled, notice::volume_job_cancelled);
  }
  SECTION("the attempt has already succeeded") {
    must(VolumeJobEnded{op, VolumeOutcome::created, gib(1)});
    CHECK(volumes().records.size() == 1);
  }
}

TEST_CASE_METHOD(Jobs, "volume jobs: only a recorded volume that no VM has is deleted") {
  CHECK(rejection_of(deletion_of("a")) == notice::volume_unknown);
  create_test_volume(*this, "a");
  vm_state("web").definition.disks.insert("/srv/a");
  CHECK(rejection_of(deletion_of("a")) == notice::volume_in_use);
  vm_state("web").definition.disks.clear();

  VolumeOrder order = deletion_of("a");
  order.source = "/etc/passwd";
  const OpId job = open(order);
  CHECK(volumes().jobs.at(job).order.source == "/srv/a");
  const OpId op = start(job, "n2");
  CHECK(deliver(CancelTaskEntry{TaskId{job}}).rejection == notice::volume_deletion_begun);
  must(VolumeJobEnded{op, VolumeOutcome::deleted});
  check_result(job, TaskOutcome::succeeded, notice::volume_deleted);
  CHECK(volumes().records.empty());
}

TEST_CASE_METHOD(Jobs, "volume jobs: the origin is preferred, and a node runs two jobs") {
  for (int i = 0; i < 7; ++i) open(creation_of(std::to_string(i)));
  CHECK(planned() == Nodes{n2, n2, n1, n1, n3, n3});
  must(PoolChecked{"nfs", {"not mounted"}}, n2);
  CHECK(planned() == Nodes{n1, n1, n3, n3});
  node_declaration("n3").role = NodeRole::quorum;
  CHECK(planned() == Nodes{n1, n1});
}

TEST_CASE_METHOD(Jobs, "volume jobs: an avoided node is tried last, and an evacuated one never") {
  state().feature_level = kVolumeSurveyLevel;
  create_test_volume(*this, "old");
  const bool is_evacuated = GENERATE(true, false);
  state().config.cluster.conditions.sensor =
      is_evacuated ? ConditionPolicy::evacuate : ConditionPolicy::avoid;
  node_state("n2").conditions[{ConditionKind::sensor, "psu"}].phase = ConditionPhase::active;
  const OpId job = open(creation_of("a"));
  for (const char* name : {"n1", "n3"}) {
    REQUIRE(planned() == Nodes{node_id(name)});
    must(VolumeJobEnded{start(job, name), VolumeOutcome::unable, 0, "no image"}, node_id(name));
  }
  CHECK(planned() == (is_evacuated ? Nodes{} : Nodes{n2}));
  if (!is_evacuated) return;
  check_result(job, TaskOutcome::failed, notice::volume_job_spared_nodes);

  node_declaration("n1").role = node_declaration("n3").role = NodeRole::quorum;
  CHECK(rejection_of(creation_of("a")) == notice::volume_needs_sound_node);
  open(deletion_of("old"));
  survey_everywhere(*this);
  CHECK(planned() == Nodes{n2});
}

TEST_CASE_METHOD(Jobs, "volume jobs: at level 3, the log keeps a job open for an evacuated node") {
  state().feature_level = 3;
  state().config.cluster.conditions.sensor = ConditionPolicy::evacuate;
  node_state("n2").conditions[{ConditionKind::sensor, "psu"}].phase = ConditionPhase::active;
  const OpId job = open(creation_of("a"));
  for (const char* name : {"n1", "n3"}) {
    must(VolumeJobEnded{start(job, name), VolumeOutcome::unable, 0, "no image"}, node_id(name));
  }
  CHECK(planned().empty());
  CHECK(kVolumeTask.describe(state(), *find_task(state(), TaskId{job}), state().time) ==
        notice::volume_needs_sound_node);
  start(job, "n2");  // as an older coordinator would
}

TEST_CASE_METHOD(Jobs, "volume jobs: at level 3, a failure names no evacuated node") {
  state().feature_level = 3;
  state().config.cluster.conditions.sensor = ConditionPolicy::evacuate;
  node_state("n2").conditions[{ConditionKind::sensor, "psu"}].phase = ConditionPhase::active;
  must(PoolChecked{"nfs", {"not mounted"}}, n2);
  const OpId job = open(creation_of("a"));
  for (const char* name : {"n1", "n3"}) {
    must(VolumeJobEnded{start(job, name), VolumeOutcome::unable, 0, "no image"}, node_id(name));
  }
  check_result(job, TaskOutcome::failed, notice::volume_job_failed);
}

TEST_CASE_METHOD(Jobs, "volume jobs: a mirror is filled by its connected primary, never deleted") {
  Mirror& mirror = add_mirror(*this, "m", "n1", "n2");
  state().config.storage["local"].mirrors = MirrorPool{{"n1", "n2"}};
  const VolumeOrder order{.volume = {"local", "m"}, .source = "/dev/drbd1", .size = gib(1)};
  volumes().jobs[OpId{}] = {.order = order, .origin = n2};
  CHECK(planned() == Nodes{n1});
  copy_facts(mirror, n1).link = MirrorLink::connecting;
  CHECK(planned().empty());

  volumes().jobs.clear();
  volumes().records.insert_or_assign(order.volume, Volume{order.source});
  CHECK(rejection_of({VolumeAction::remove, order.volume}) == notice::volume_is_mirror);
}

}  // namespace volume_jobs_test
