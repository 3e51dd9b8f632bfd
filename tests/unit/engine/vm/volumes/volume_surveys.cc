// Tests what keeps a volume, and how volumes without a job get their records (V15).
#include "clusterd/engine/admin/commands/removals.h"
#include "clusterd/engine/vm/snapshots/snapshots.h"
#include "clusterd/engine/vm/volumes/missing_records.h"
#include "clusterd/engine/vm/volumes/surveys.h"
#include "clusterd/engine/vm/volumes/volume_jobs.h"
#include "clusterd/engine/vm/volumes/volume_surveyor.h"
#include "clusterd/model/vm/stale_files.h"
#include "clusterd/notices/tasks.h"
#include "clusterd/notices/volumes.h"
#include "tests/support/component_bench.h"
#include "tests/support/plan_records.h"
#include "tests/support/volume_records.h"

namespace volume_surveys_test {

using namespace clusterd;
using namespace clusterd::test;
using std::chrono::seconds;

namespace {

const VolumeName kBase{"nfs", "base"};

// The volume "base" is recorded, and no VM has it.
struct Surveyed : LoggedCluster {
  Surveyed() {
    state().feature_level = kVolumeSurveyLevel;
    add_storage(*this);
    create_test_volume(*this, "base");
  }

  void report(NodeId node, VolumeSurvey survey) {
    survey.revision = state().volumes.revision;
    must(VolumesSurveyed{std::move(survey)}, node);
  }
  void report_everywhere(const VolumeSurvey& survey) {
    for (const NodeId node : {n1, n2, n3}) report(node, survey);
  }
  VolumeReport listed(const VolumeName& name = kBase) {
    const StorageReport all = report_storage(state());
    const auto found = std::ranges::find(all.volumes, name, &VolumeReport::name);
    REQUIRE(found != all.volumes.end());
    return *found;
  }
  std::optional<Notice> rejection_of_deletion(const std::string& name = "base") {
    return deliver(VolumeCommandEntry{deletion_of(name), 1}).rejection;
  }
  void give_disk(const std::string& source, const std::string& key = "disk/vda") {
    declaration("web").domain.devices[key] = {source};
    declaration("web").domain.signatures[key] = {.source = source, .written = true};
  }
  void run_with_declared_disks() {
    vm_state("web").definition.running = declaration("web").domain.signatures;
  }
  void take_snapshot(const std::string& source) {
    store_snapshot(state(), vm_id("web"),
                   {.id = "1", .name = "before", .complete = true, .disks = {{"vda", {source}}}});
  }
};

}  // namespace

TEST_CASE_METHOD(Surveyed, "surveys: a volume is unused only after all nodes have checked") {
  report(n1, {});
  report(n2, {});
  CHECK(listed().reason == notice::volume_unchecked);
  CHECK(report_storage(state()).surveying);
  report(n3, {});
  CHECK_FALSE(listed().reason);

  const Configuration before = state().config;
  state().config.vms["new"].domain.devices["disk/vda"] = {"/elsewhere/top"};
  follow_declared_volumes(state(), before);
  CHECK(listed().reason == notice::volume_unchecked);
}

TEST_CASE_METHOD(Surveyed, "surveys: what one node has found keeps a volume") {
  give_disk("/local/top");
  report_everywhere({});
  report(n3, {.dependents = {{kBase, "/local/top"}}});
  CHECK(listed().used_by == "web");
  CHECK(listed().dependent == "/local/top");
  report(n3, {.dependents = {{kBase, "/srv/spare"}}});
  CHECK(listed().used_by == "/srv/spare");
}

TEST_CASE_METHOD(Surveyed, "surveys: a deletion waits for new surveys, and obeys them") {
  report_everywhere({});
  const OpId job = open_volume_job(*this, deletion_of("base"));
  report(n1, {});
  report(n2, {});
  CHECK(plan_volume_jobs(state()).empty());
  CHECK(deliver(StartVolumeJob{job, host("n2")}).rejection == notice::task_entry_stale);
  report(n3, {.dependents = {{kBase, "/local/top"}}});
  must(plan_volume_jobs(state()).at(0));
  CHECK(state().volumes.jobs.empty());
  CHECK(find_task(state(), TaskId{job})->result->notices.at(0) == notice::volume_is_base);
  CHECK(state().volumes.records.contains(kBase));
}

TEST_CASE_METHOD(Surveyed, "surveys: a disk that no node has read may need any volume") {
  give_disk("/local/top");
  CHECK(survey_request(state()).disks.at("/local/top").required);
  report_everywhere({.unread = {{"/local/top", ""}}});
  CHECK_FALSE(listed().reason);  // it exists nowhere
  SECTION("one node cannot open it") {
    report(n2, {.unread = {{"/local/top", "Input/output error"}}});
  }
  SECTION("it may be on an absent node") {
    leaves_ring(n3);
  }
  SECTION("it may be on a node whose survey hangs") {
    report(n3, {.problem = "a storage does not respond"});
  }
  SECTION("a resource may mount it") {
    vm_state("web").definition.resources = {"filesystem"};
  }
  CHECK(listed().reason == notice::volume_unchecked);
  report(n1, {});
  CHECK_FALSE(listed().reason);
}

TEST_CASE_METHOD(Surveyed, "surveys: at least one node must have read the storage") {
  report_everywhere(GENERATE(VolumeSurvey{.unreached = {{"nfs", "not mounted"}}},
                             VolumeSurvey{.problem = "a storage does not respond"}));
  CHECK(listed().reason == notice::volume_unchecked);
  report(n1, {});
  CHECK_FALSE(listed().reason);
}

TEST_CASE_METHOD(Surveyed, "surveys: at level 3, only the executor of a deletion checks") {
  state().feature_level = 3;
  give_disk("/local/top");
  take_snapshot("/srv/other");
  CHECK(listed().reason == notice::volume_unchecked);
  CHECK(deliver(VolumesSurveyed{{1}}).rejection.has_value());
  const OpId job = open_volume_job(*this, deletion_of("base"));
  CHECK(plan_volume_jobs(state()).size() == 1);
  CHECK(last_survey_of(state(), state().volumes.jobs.at(job)).disks.at("/local/top").required);
  CHECK(state().volumes.revision == VolumeState().revision);
}

TEST_CASE_METHOD(Surveyed, "surveys: a snapshot, a kernel and a job keep a volume") {
  SECTION("a snapshot of a detached disk") {
    take_snapshot("/srv/base");
    CHECK(listed().used_by == "web@before");
    CHECK(rejection_of_deletion() == notice::volume_in_snapshot);
    ++vm_state("web").disks.lineage;
    CHECK_FALSE(rejection_of_deletion());
  }
  SECTION("a kernel") {
    declaration("web").domain.needs.insert({NeedKind::readable_path, "/srv/base"});
    CHECK(rejection_of_deletion() == notice::volume_in_use);
  }
  SECTION("a job that copies it") {
    VolumeOrder copy = creation_of("copy");
    copy.content.image = "/srv/base";
    open_volume_job(*this, copy);
    CHECK(rejection_of_deletion() == notice::volume_in_work);
  }
}

TEST_CASE("stale files: each temporary file has a subject, and no disk has one") {
  const std::string uuid = numbered_uuid(7, 7).str();
  for (const char* name : {".a.qcow2.partial", "a.qcow2+partial", "a.qcow2.clusterd-restore",
                           "a.qcow2.1700000000000.clusterd-overlay"}) {
    CHECK(subject_of_stale_file(name) == "a.qcow2");
  }
  CHECK(subject_of_stale_file(".clusterd-secondary-" + uuid + "-3.17") == uuid);
  for (const char* name : {"a.partial", ".partial", ".clusterd-storage", "../.a.partial", ".."}) {
    CHECK_FALSE(subject_of_stale_file(name));
  }
}

TEST_CASE_METHOD(Surveyed, "stale files: one is listed and deleted, unless work on it goes on") {
  const VolumeName overlay{"nfs", "base.17.clusterd-overlay"};
  report_everywhere({.stale_files = {{overlay, 4096}, {{"nfs", "foreign"}, 1}}});
  CHECK(rejection_of_deletion("foreign") == notice::volume_unknown);
  VmRestore& restore = vm_state("web").disks.restore.emplace();
  restore.order.disks["vda"] = {"/other/mount/base"};
  restore.failure = notice::task_entry_stale();
  restore.overlay_node = n1;
  state().settle();
  CHECK(listed(overlay).reason == notice::volume_in_work);
  vm_state("web").disks.restore.reset();
  state().settle();
  CHECK_FALSE(listed(overlay).reason);
  const OpId job = open_volume_job(*this, deletion_of(overlay.name));
  CHECK(state().volumes.jobs.at(job).order.source == "/srv/base.17.clusterd-overlay");
  must(VolumeJobEnded{start_volume_job(*this, job, "n2"), VolumeOutcome::deleted});
  CHECK(report_storage(state()).volumes.size() == 1);
}

TEST_CASE_METHOD(Surveyed, "records: a disk gets one when its VM has run with it or restored it") {
  state().config.storage["ceph"].rbd = RbdPool{"vms", {"Mon1:6789", "mon2"}};
  give_disk("/srv/My disk.img");
  give_disk("rbd:vms/data at mon1", "disk/vdb");
  give_disk("rbd:vms/foreign at other", "disk/vdc");
  give_disk("rbd:vms/default", "disk/vdd");
  give_disk("/srv/below/a", "disk/vde");
  CHECK(missing_records(state()).empty());
  run_with_declared_disks();
  give_disk("/srv/pending", "disk/vdf");
  give_disk("/srv/restored", "disk/vdg");
  vm_state("web").disks.known.disks.push_back({.source = "/srv/restored", .recovered = true});
  CHECK(survey_request(state()).unmeasured ==
        std::set<VolumeName>{{"ceph", "data"}, {"nfs", "My disk.img"}, {"nfs", "restored"}});
  SECTION("a node has measured one") {
    must(VolumesSurveyed{{}, {{{"ceph", "data"}, gib(3)}}});
    CHECK(listed({"ceph", "data"}).record.size == gib(3));
  }
  SECTION("the VM is deleted") {
    Configuration next = state().config;
    next.vms.erase("web");
    record_volumes_before(state(), next);
  }
  CHECK(state().volumes.records.size() == 4);
  CHECK(listed({"nfs", "restored"}).record.vm == "web");
}

TEST_CASE_METHOD(Surveyed, "records: a replica gets one only if replication has written it") {
  give_disk("/srv/replica");
  add_standby_plan(*this, {{"web", seconds(1)}});
  CHECK(missing_records(state()).contains({"nfs", "replica"}));
  SECTION("it has no recovery point") {
    state().sites.plans.at("shop").vms.at(vm_id("web")).has_point = false;
  }
  SECTION("the storage replicates it") {
    state().config.recovery_plans.at("shop").storage_adapter = "array";
  }
  CHECK(missing_records(state()).empty());
}

TEST_CASE_METHOD(Surveyed, "records: a restore that has failed leaves one only if it has written") {
  VmRestore& restore = vm_state("web").disks.restore.emplace();
  restore.order.disks["vda"] = {"/srv/copy"};
  restore.waiting = true;
  state().partial_disks = {"/srv/copy"};
  CHECK(missing_records(state()).empty());
  restore.failure = notice::task_entry_stale();
  CHECK(missing_records(state()).contains({"nfs", "copy"}));
  state().partial_disks.clear();
  CHECK(missing_records(state()).empty());
}

TEST_CASE_METHOD(Surveyed, "removals: a change that ends a snapshot needs its own confirmation") {
  give_disk("/srv/base");
  give_disk("/srv/later", "disk/vdb");
  take_snapshot("/srv/base");
  Configuration next = state().config;
  const auto remove_disk = [&](const std::string& key) {
    next.vms["web"].domain.devices.erase(key);
    next.vms["web"].domain.signatures.erase(key);
  };
  const auto is_named = [&] {
    return std::ranges::count(find_removals(state(), next), "vms.web.snapshots", &Removal::name);
  };
  remove_disk("disk/vdb");
  CHECK(is_named() == 0);
  SECTION("the VM is deleted") {
    next.vms.erase("web");
  }
  SECTION("the disk is removed") {
    remove_disk("disk/vda");
  }
  SECTION("the disk is replaced") {
    next.vms["web"].domain.devices["disk/vda"] = {"/srv/other"};
    next.vms["web"].domain.signatures["disk/vda"].source = "/srv/other";
  }
  CHECK(is_named() == 1);
  ChangeConfiguration body = change();
  body.confirmed_removals = {"vms.web", "vms.web.disk/vda", "vms.web.disk/vdb"};
  CHECK(check_removals(state(), next, body).size() == 1);
  state().feature_level = 3;
  CHECK(check_removals(state(), next, body).empty());
  CHECK(is_named() == 1);
}

TEST_CASE_METHOD(ComponentBench,
                 "surveyor: it logs changes only, and reports a survey that hangs") {
  VolumeSurveyor surveyor;
  const auto step = [&](Duration time) {
    next_step(time);
    surveyor.reconcile(*this);
  };
  cluster.state().feature_level = kVolumeSurveyLevel;
  add_storage(cluster);
  step(seconds(1));
  surveyor.on({{only<SurveyVolumes>().revision}});
  step(seconds(1));
  CHECK(effects().empty());  // there is no volume to examine

  create_test_volume(cluster, "a");
  open_volume_job(cluster, creation_of("b"));
  step(seconds(1));
  CHECK(only<SurveyVolumes>().volumes.size() == 1);
  surveyor.on(
      {{.revision = state().volumes.revision, .stale_files = {{{"nfs", ".b.partial"}, 1}}}});
  step(seconds(1));
  CHECK(only<VolumesSurveyed>().survey == VolumeSurvey{state().volumes.revision});
  cluster.must(only<VolumesSurveyed>(), n1);

  open_volume_job(cluster, deletion_of("a"));
  step(Duration(1));
  CHECK(only<SurveyVolumes>().revision == state().volumes.revision);
  step(seconds(30));
  CHECK(none<SurveyVolumes>());
  CHECK_FALSE(only<VolumesSurveyed>().survey.problem.empty());
}

TEST_CASE_METHOD(ComponentBench, "surveyor: the survey of many VMs may take longer") {
  VolumeSurveyor surveyor;
  const auto step = [&](Duration time) {
    next_step(time);
    surveyor.reconcile(*this);
  };
  cluster.state().feature_level = kVolumeSurveyLevel;
  add_storage(cluster);
  for (int i = 0; i < 1000; ++i) cluster.vm("many" + std::to_string(i));
  cluster.state().settle();
  step(seconds(1));
  CHECK_FALSE(none<SurveyVolumes>());
  step(seconds(59));
  CHECK(none<VolumesSurveyed>());
  step(seconds(1));
  CHECK_FALSE(only<VolumesSurveyed>().survey.problem.empty());
}

}  // namespace volume_surveys_test
