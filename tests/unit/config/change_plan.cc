// Tests the plan of a change. rollout.cc tests its execution.
#include "clusterd/config/change_plan.h"

#include "clusterd/config/volume_names.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/notices/change_plan.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/guest.h"
#include "clusterd/notices/inquiry.h"
#include "clusterd/notices/snapshots.h"
#include "clusterd/notices/storage_config.h"
#include "clusterd/notices/vm_create.h"
#include "clusterd/notices/volumes.h"
#include "tests/support/planned_cluster.h"

namespace change_plan_test {

using namespace clusterd;
using namespace clusterd::test;
using config::ChangeFacts;
using config::ChangeIntent;
using config::ChangePlan;
using config::PlanStage;

namespace {

using Names = std::set<std::string>;

const std::string kFromImage = "vda: { volume: data, image: /images/a }";
const std::string kFromSnapshot = "vda: { volume: data, from: old@one }";

struct Plans : PlannedCluster {
  static ChangeIntent vm_with(const std::string& disks, bool reuses = false) {
    ChangeIntent intent = intent_for_vms(small_vm("db", "", disks));
    intent.reuse_volumes = reuses;
    return intent;
  }
  void check_error(const ChangeIntent& intent, NoticeCode code) {
    const ChangePlan made = plan(intent);
    CHECK(made.stage == PlanStage::invalid);
    CHECK(std::ranges::any_of(made.findings, [&](const Finding& finding) {
      return finding.severity == Severity::error && finding.notice == code;
    }));
  }
  // Leaves the volume "data" with the data of a deleted VM.
  void use_volume() {
    apply_planned(*this, intent_for_vms(small_vm("old", "state: stopped", kFromImage)));
    apply_planned(*this, {.request = {.deletions = {{ConfigSection::vms, "old"}}}});
  }
  SnapshotReport& add_snapshot(const std::string& id) {
    SnapshotReport& report = snapshots.emplace_back();
    report.vm = "old";
    report.snapshot.name = "one";
    report.snapshot.id = id;
    report.snapshot.disks["vda"] = {};
    return report;
  }
  ChangeIntent pruning(const std::string& vms) {
    ChangeIntent intent = intent_for_vms(vms);
    intent.request.upsert.nodes = stored().nodes;
    intent.prune = true;
    return intent;
  }
};

}  // namespace

TEST_CASE_METHOD(Plans, "change plan: it asks the nodes, then for a review, and is then ready") {
  const ChangeIntent intent = vm_with(kFromImage);
  ChangeFacts known = facts();
  const ChangePlan first = plan_change(intent, known);
  CHECK(first.stage == PlanStage::needs_nodes);
  CHECK(first.questions.images.size() == 1);

  const ChangePlan resumed = plan(intent, known);
  CHECK(resumed.stage == PlanStage::ready);
  CHECK(resumed.request.base == stored().version);
  CHECK_FALSE(resumed.request.dry_run);
  CHECK(review_request(resumed).dry_run);
  REQUIRE(resumed.volumes.orders.size() == 1);
  CHECK_FALSE(resumed.volumes.orders[0].may_exist);
  CHECK(resumed.volumes.steps.at(0) == notice::volume_will_be_created);
  CHECK(shows_difference(resumed, *known.review));

  const ChangePlan at_once = plan_change(intent, known);
  CHECK(at_once.stage == PlanStage::ready);
  CHECK(at_once.findings == resumed.findings);
  CHECK(at_once.request.upsert == resumed.request.upsert);
  CHECK(at_once.volumes.orders == resumed.volumes.orders);
  known.review.reset();
  CHECK(plan_change(intent, known).stage == PlanStage::needs_review);
}

TEST_CASE("change plan: only the reports that a change depends on are needed") {
  const config::NeededFacts none = config::facts_needed(intent_from("cluster: {}"));
  CHECK_FALSE((none.storage || none.snapshots || none.status));
  ChangeIntent intent = Plans::vm_with(kFromImage);
  CHECK(facts_needed(intent).storage);
  CHECK_FALSE((facts_needed(intent).snapshots || facts_needed(intent).status));
  CHECK(facts_needed(Plans::vm_with(kFromSnapshot)).snapshots);
  (GENERATE(true, false) ? intent.prune : intent.compares_states) = true;
  CHECK(facts_needed(intent).status);
  intent.approval = ChangeIntent::Approval{};
  CHECK_FALSE((facts_needed(intent).status || facts_needed(intent).identity));
  intent.approval->pruned = {"old"};
  CHECK(facts_needed(intent).status);
}

TEST_CASE_METHOD(Plans, "change plan: an applied change is idle, unless it forces a VM") {
  ChangeIntent intent = vm_with(kFromImage);
  apply_planned(*this, intent);
  ChangeFacts known = facts();
  const ChangePlan again = plan(intent, known);
  CHECK(again.stage == PlanStage::idle);
  CHECK_FALSE(shows_difference(again, *known.review));
  (GENERATE(true, false) ? intent.request.force_vms : intent.accepted_drift) = {"db"};
  CHECK(plan(intent).stage == PlanStage::ready);
}

TEST_CASE_METHOD(Plans, "change plan: drift is a difference, but nothing to apply") {
  ChangeIntent intent = vm_with(kFromImage);
  apply_planned(*this, intent);
  ChangeFacts known = facts();
  known.status.vms.at(0).desired = DesiredState::stopped;
  const ChangePlan made = plan(intent, known);
  CHECK(made.stage == PlanStage::idle);
  CHECK(shows_difference(made, *known.review));
}

TEST_CASE_METHOD(Plans,
                 "change plan: an error in the files, the XML or the review invalidates it") {
  ChangeIntent intent = vm_with(kFromImage);
  bool is_reviewed = true;
  SECTION("a file is unreadable") {
    intent.is_partial = true;
  }
  SECTION("a file has an error") {
    intent.findings = {{"", notice::external_message("x")}};
  }
  SECTION("the daemon finds one") {
    intent = intent_for_vms(small_vm("db", "start_after: x"));
  }
  SECTION("no XML is generated") {
    intent = vm_with("vda: {}");
    is_reviewed = false;
  }
  ChangeFacts known = facts();
  CHECK(plan(intent, known).stage == PlanStage::invalid);
  CHECK(known.review.has_value() == is_reviewed);
}

TEST_CASE_METHOD(Plans, "change plan: a review of another version is trusted only to go ahead") {
  ChangeFacts old = facts();
  apply_planned(*this, intent_from("profiles: { p: { priority: 1 } }"));
  const auto stage = [&](const ChangeIntent& intent) {
    ChangeFacts known = old;
    return plan(intent, known).stage;
  };
  CHECK(stage(vm_with(kFromImage)) == PlanStage::ready);
  CHECK(stage(intent_from("profiles: { p: { priority: 1 } }")) == PlanStage::outdated);
  CHECK(stage(intent_for_vms(small_vm("db", "start_after: x"))) == PlanStage::outdated);
}

TEST_CASE_METHOD(Plans, "change plan: what no node has stops a new VM, but not a rebuild") {
  ChangeIntent intent = intent_for_vms(small_vm("db", "networks: { eth0: { bridge: br9 } }"));
  intent.reuse_volumes = GENERATE(true, false);
  ChangeFacts known = facts();
  config::NodeFacts nodes{plan_change(intent, known).questions};
  for (const auto& [name, node] : stored().nodes) {
    for (const auto& [key, need] : nodes.asked.needs) {
      nodes.report.nodes[name].needs[key] = {need.kind == NeedKind::bridge ? CheckCause::missing
                                                                           : CheckCause::none};
    }
  }
  known.nodes = nodes;
  const ChangePlan made = plan(intent, known);
  CHECK(made.stage == (intent.reuse_volumes ? PlanStage::ready : PlanStage::invalid));
  CHECK(review_request(made).problems.at(0).vms == Names{"db"});
  CHECK(made.request.problems.empty());
}

TEST_CASE_METHOD(Plans, "change plan: a shared address stops a new VM, but not a rebuild") {
  const std::string keys =
      "cloud_init: {}, networks: { eth0: { bridge: br0, address: [192.0.2.5/24] } }";
  ChangeIntent intent = intent_for_vms(small_vm("a", keys) + small_vm("b", keys));
  check_error(intent, notice::guest_address_in_use);
  intent.reuse_volumes = true;
  CHECK(plan(intent).stage == PlanStage::ready);
}

TEST_CASE_METHOD(Plans, "change plan: no volume is ordered after questions that were lost") {
  const Notice lost = notice::inquiry_without_quorum();
  const Notice old = notice::feature_level_too_low(4, 3, Names{"n1"}, Names{});
  ChangeFacts known = facts();
  const ChangePlan made = plan(vm_with(kFromImage), known);
  std::optional<Notice>& images = known.nodes.value().report.not_asked;
  images.reset();
  CHECK_FALSE(missed_inquiry(made, known));
  std::optional<Notice>& cause = GENERATE(true, false) ? images : known.identity.inquiry.not_asked;
  cause = lost;
  CHECK(missed_inquiry(made, known) == lost);
  cause = old;
  CHECK_FALSE(missed_inquiry(made, known));
  cause.reset();
  images = lost;
  CHECK_FALSE(missed_inquiry(ChangePlan{}, known));
}

TEST_CASE_METHOD(Plans, "change plan: a volume that the nodes have found is adopted, not created") {
  const std::string file =
      "db-vda-" + config::tag_of(config::new_identity("prod", "db", "old")) + ".qcow2";
  ChangeFacts found = facts();
  found.identity.inquiry.nodes["n1"] = {.storages = {{"nfs", {"", {file}}}},
                                        .has_all_domains = true};
  ChangeIntent intent = vm_with("vda: { size: 1GiB }");
  const ChangePlan asking = plan_change(intent, found);
  CHECK(asking.stage == PlanStage::invalid);
  CHECK(asking.identities.questions.size() == 1);

  intent.identity.adopt = {"db"};
  const ChangePlan made = plan(intent, found);
  CHECK(made.stage == PlanStage::ready);
  CHECK(made.request.existed);
  const VolumeOrder& order = made.volumes.orders.at(0);
  CHECK(order.volume.name == file);
  CHECK((order.may_exist && order.size == 0 && order.content.is_empty()));
}

TEST_CASE_METHOD(Plans, "change plan: the volume of an adopted VM is not given to another VM") {
  const Declarations files = plan(vm_with(kFromImage)).request.upsert;
  const std::set<VolumeName> existing{VolumeName{"nfs", "data"}};
  std::vector<Finding> findings;
  const config::VolumeWork work =
      config::plan_volumes(files, stored(), {}, {}, Names{"other"}, existing, findings);
  CHECK(findings.empty());
  CHECK_FALSE(work.orders.at(0).may_exist);
}

TEST_CASE_METHOD(Plans, "change plan: a VM gets another VM's volume only on request") {
  use_volume();
  check_error(vm_with(kFromImage), notice::config_volume_used_before);
  // A disk without content can only mean the existing data.
  const bool reuses = GENERATE(true, false);
  const ChangePlan made = plan(vm_with(reuses ? kFromImage : "vda: { volume: data }", reuses));
  CHECK(made.stage == PlanStage::ready);
  CHECK(made.volumes.orders.empty());
  CHECK(made.volumes.steps == std::vector{notice::volume_will_be_reused("nfs/data")});
}

TEST_CASE_METHOD(Plans, "change plan: a VM keeps its own volume, and no other VM may fill it") {
  apply_planned(*this, vm_with(kFromImage));
  const ChangePlan made = plan(intent_for_vms(small_vm("db", "priority: 7", kFromImage)));
  CHECK(made.stage == PlanStage::ready);
  CHECK((made.volumes.orders.empty() && made.volumes.steps.empty()));
  check_error(intent_for_vms(small_vm("other", "", kFromImage)), notice::config_volume_used_before);
}

TEST_CASE_METHOD(Plans, "change plan: the volume of an earlier attempt needs the same content") {
  VolumeOrder order = plan(vm_with(kFromImage)).volumes.orders.at(0);
  order.fingerprint = {.bytes = 512, .inode = Digest(7)};
  REQUIRE(fill(order).code == ReplyCode::done);
  const ChangePlan again = plan(vm_with(kFromImage));
  CHECK(again.stage == PlanStage::ready);
  CHECK(again.volumes.orders.empty());
  CHECK(again.volumes.kept == std::vector{order});
  CHECK(plan(vm_with("vda: { volume: data }")).stage == PlanStage::ready);
  check_error(vm_with("vda: { volume: data, image: /images/b }"), notice::config_volume_outdated);
  check_error(vm_with("vda: { volume: data, size: 1GiB }"), notice::config_volume_outdated);
}

TEST_CASE_METHOD(Plans, "change plan: an unrecorded volume may exist only on request") {
  const bool reuses = GENERATE(true, false);
  ChangeIntent intent = vm_with(kFromImage, reuses);
  const ChangePlan made = plan(intent);
  CHECK(made.volumes.orders.at(0).may_exist == reuses);
  CHECK(made.request.existed == reuses);
  intent.new_vm = "db";
  CHECK_FALSE(plan(intent).request.existed);
  CHECK(plan(vm_with("vda: { volume: data }")).volumes.steps.at(0) ==
        notice::volume_will_be_reused);
}

TEST_CASE_METHOD(Plans, "change plan: a clone needs a ready snapshot with that disk") {
  check_error(vm_with(kFromSnapshot), notice::snapshot_unknown);
  SnapshotReport& snapshot = add_snapshot("1");
  CHECK(plan(vm_with(kFromSnapshot)).volumes.orders.at(0).content.clone.value().id == "1");
  check_error(vm_with("vdb: { from: old@one }"), notice::snapshot_lacks_volume);
  snapshot.reason = notice::external_message("busy");
  check_error(vm_with(kFromSnapshot), notice::snapshot_not_ready);
}

TEST_CASE_METHOD(Plans, "change plan: a rebuild never creates a blank disk for a lost snapshot") {
  const ChangePlan made = plan(vm_with("vda: { volume: data, size: 1GiB, from: old@one }", true));
  const VolumeOrder& order = made.volumes.orders.at(0);
  CHECK((order.may_exist && order.size == 0 && order.content.is_empty()));
}

TEST_CASE_METHOD(Plans, "change plan: the storage, mirrors and nodes of volumes come first") {
  ChangeIntent intent = intent_from(
      "{ storage: { local: { mirrors: { nodes: [n1, n2] } }, unused: { directory: /x } }, vms: {" +
      small_vm("db", "", "vda: { storage: local, size: 1GiB }") + "} }");
  Declarations& files = intent.request.upsert;
  files.nodes = stored().nodes;
  files.fence_devices = stored().fence_devices;
  files.nodes.at("n1").mirroring = NodeMirroring{"vg", "192.0.2.1"};
  files.nodes.at("n3").provides = {"gpu"};
  for (auto& [name, device] : files.fence_devices) device.options["login"] = "admin";
  const Declarations first = plan_change(intent, facts()).volumes.prerequisites;
  CHECK(object_names(first, ConfigSection::storage) == Names{"local"});
  CHECK(object_names(first, ConfigSection::nodes) == Names{"n1"});
  CHECK(object_names(first, ConfigSection::fence_devices) == Names{"bmc-n1"});
  CHECK((first.mirrors.size() == 1 && first.vms.empty()));
}

TEST_CASE_METHOD(Plans, "change plan: a prune names what it destroys, and needs complete files") {
  apply_planned(*this, intent_for_vms(small_vm("db") + small_vm("old", "state: stopped")));
  ChangeIntent intent = pruning(small_vm("db"));
  const ChangePlan made = plan(intent);
  CHECK(made.pruned == Names{"old"});
  CHECK(unconfirmed_removals(made) == Names{"vms.old"});
  intent.request.confirmed_removals = {"vms.old"};
  CHECK(unconfirmed_removals(plan(intent)).empty());
  intent.prune = intent.is_partial = GENERATE(true, false);
  CHECK(plan(intent).request.deletions.empty());
  check_error(pruning(small_vm("old", "state: stopped")), notice::ctl_prune_not_stopped);
}

TEST_CASE_METHOD(Plans, "change plan: a prune deletes nothing for a part of the files") {
  apply_planned(*this, intent_for_vms(small_vm("db") + small_vm("old", "state: stopped")));
  ChangeIntent intent = pruning(small_vm("db"));
  SECTION("they lack a node") {
    intent.request.upsert.nodes.erase("n3");
    check_error(intent, notice::ctl_prune_incomplete);
  }
  SECTION("they have no VM") {
    vm_state("db").commanded = DesiredState::stopped;
    intent.request.upsert.vms = {};
  }
  CHECK(plan(intent).request.deletions.empty());
}

TEST_CASE_METHOD(Plans, "change plan: a renamed VM keeps its volumes, and is not pruned") {
  apply_planned(*this, intent_for_vms(small_vm("db", "", kFromImage)));
  const ChangeIntent intent = pruning(small_vm("sql", "renamed_from: db", kFromImage));
  const ChangePlan made = plan(intent);
  CHECK((made.pruned.empty() && made.removals.empty() && made.volumes.steps.empty()));
  PlannedCommand renaming(*this, intent);
  apply_planned(*this, intent_from("profiles: { p: {} }"));
  CHECK(renaming.finish().code == ReplyCode::done);
  CHECK(object_names(stored(), ConfigSection::vms) == Names{"sql"});
  ChangeIntent outdated = intent_for_vms(small_vm("db"));
  CHECK(plan(outdated).stage == PlanStage::invalid);
  outdated.new_vm = "db";
  CHECK(plan(outdated).volumes.orders.size() == 1);
  const std::string twice = small_vm("a", "renamed_from: sql") + small_vm("b", "renamed_from: sql");
  CHECK(plan(intent_for_vms(twice)).stage == PlanStage::invalid);
}

TEST_CASE_METHOD(Plans, "change plan: a new VM never replaces a declared one") {
  ChangeIntent intent = vm_with(kFromImage);
  apply_planned(*this, intent);
  intent.new_vm = "db";
  CHECK(plan(intent).rejection == std::vector{notice::create_name_in_use("db")});
}

TEST_CASE_METHOD(Plans, "change plan: an edit conflicts only with a change of its own object") {
  apply_planned(*this, intent_for_vms(small_vm("a") + small_vm("b")));
  ChangeIntent edit = intent_for_vms(small_vm("a", "priority: 1"));
  edit.origin = stored();
  apply_planned(*this, intent_for_vms(small_vm("b", "priority: 2")));
  CHECK(plan(edit).stage == PlanStage::ready);
  SECTION("the same VM") {
    apply_planned(*this, intent_for_vms(small_vm("a", "priority: 2")));
    CHECK(plan(edit).rejection.at(1) == notice::change_overtaken(Names{"vms.a"}));
  }
  SECTION("a rollback depends on all objects") {
    edit.needs_same_version = true;
  }
  CHECK(plan(edit).stage == PlanStage::conflict);
  CHECK(plan(edit).rejection.at(0) == notice::ctl_edit_conflict);
}

}  // namespace change_plan_test
