// Tests the declarations of mirrors, their changes, and what the other capabilities make of them.
#include "clusterd/engine/vm/mirrors/mirror_changes.h"
#include "clusterd/engine/vm/constraints/fitness.h"

#include "clusterd/config/declarations_file.h"
#include "clusterd/config/plan_pruning.h"
#include "clusterd/config/write_declarations.h"
#include "clusterd/ctl/config/rollback.h"
#include "clusterd/domain/domain.h"
#include "clusterd/engine/admin/commands/proposal.h"
#include "clusterd/engine/placement/protection/readiness_report.h"
#include "clusterd/engine/vm/constraints/eligible_nodes.h"
#include "clusterd/engine/vm/mirrors/assumed_mirrors.h"
#include "clusterd/engine/vm/readiness/conclusion.h"
#include "clusterd/engine/vm/reconfigure/change_rules.h"
#include "clusterd/engine/whatif/forecast.h"
#include "clusterd/engine/whatif/offline.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/mirror_config.h"
#include "clusterd/notices/reserve.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/domain_text.h"

namespace mirror_changes_test {

using namespace clusterd;
using namespace clusterd::test;

std::string device_disk(const std::string& path, const std::string& more = "") {
  return disk_text("block", "<source dev='" + path + "'/>" + more);
}

// The VM a runs on n1. Its mirror m has copies on n1 and n3.
struct MirroredVm {
  const NodeId first{1};
  const NodeId outsider{2};
  const NodeId second{3};
  ClusterBuilder builder;
  ClusterState& state = builder.state();
  ChangeConfiguration change;

  explicit MirroredVm(const std::string& disk = device_disk("/dev/drbd7")) {
    for (const std::string number : {"1", "2", "3"}) {
      builder.node("n" + number);
      builder.node_declaration("n" + number).mirroring = NodeMirroring{"vg", "192.0.2." + number};
    }
    change.upsert.mirrors["m"] = {{"n1", "n3"}, gib(1), 7, 7707};
    declare('a', disk);
    commit();
    builder.run("a", "n1");
    assume_healthy_mirrors(state);
    mirror().vm = id();
  }

  VmDeclaration& declare(char name, const std::string& devices) {
    const std::string xml = domain_text(name, devices);
    VmDeclaration& declared = change.upsert.vms[std::string(1, name)];
    declared.domain = domain::read(xml).facts;
    change.upsert.domain_xml[declared.domain.xml] = xml;
    return declared;
  }
  void commit() {
    REQUIRE(is_accepted());
    state = with_configuration(state, validate_change(state, change).next, {});
    change = {};
  }
  MirrorDeclaration& edited() {
    return change.upsert.mirrors.try_emplace("m", state.config.mirrors.at("m")).first->second;
  }
  Mirror& mirror() { return state.mirrors.at("m"); }
  VmId id() const { return builder.vm_id("a"); }
  const VmState& vm() { return builder.vm_state("a"); }

  bool is_accepted() const {
    return first_error(evaluate_change(state, change).findings) == nullptr;
  }
  bool finds(NoticeCode code, Severity severity = Severity::error) const {
    return std::ranges::any_of(evaluate_change(state, change).findings, [&](const Finding& one) {
      return one.notice == code && one.severity == severity;
    });
  }
  // Returns whether the change has this error, and begins a new change.
  bool rejects(NoticeCode code) {
    const bool found = finds(code);
    change = {};
    return found;
  }
};

TEST_CASE("mirror declarations: the YAML is loaded and exported without a loss") {
  const auto loaded = config::parse_declarations("test", R"(
nodes: {n1: {mirroring: {volume_group: vg, address: 192.0.2.1}}}
mirrors:
  m:
    nodes: [n2, n1]
    size: 1GiB
    minor: 0
    port: 7700
    verify_every: 0s
    existing: {n2: {device: /dev/sdb, metadata: /dev/sdc, address: 192.0.2.2}}
)");
  REQUIRE(loaded.errors.empty());
  const MirrorDeclaration expected{
      {"n2", "n1"}, gib(1), 0, 7700, Duration(0), {{"n2", {"/dev/sdb", "/dev/sdc", "192.0.2.2"}}}};
  CHECK(loaded.declarations.mirrors.at("m") == expected);
  const auto files = config::write_declarations(merge({}, loaded.declarations));
  const auto again = config::parse_declarations("export", files.at("cluster.yaml"));
  CHECK(again.errors.empty());
  CHECK(again.declarations.mirrors.at("m") == expected);
  CHECK(again.declarations.nodes.at("n1").mirroring == NodeMirroring{"vg", "192.0.2.1"});
}

TEST_CASE_METHOD(MirroredVm, "mirror declarations: an inconsistent mirror is rejected") {
  const auto added = [&](const std::string& name = "x") -> MirrorDeclaration& {
    return change.upsert.mirrors[name] = {{"n1", "n2"}, gib(1), 8, 7708};
  };
  added();
  CHECK(is_accepted());
  added().minor = 7;
  CHECK(rejects(notice::config_mirror_value_taken));
  added().port = 7707;
  CHECK(rejects(notice::config_mirror_value_taken));
  added().nodes = {"n1"};
  CHECK(rejects(notice::config_mirror_two_nodes));
  added().nodes = {"n1", "n9"};
  CHECK(rejects(notice::config_unknown_node));
  added().size.reset();
  CHECK(rejects(notice::config_mirror_size));
  added("all");
  CHECK(rejects(notice::config_mirror_invalid_name));
  added().existing["n3"] = {"/dev/sdb"};
  CHECK(rejects(notice::config_mirror_copy_unlisted));
  added().existing["n1"] = {"/dev/sdb\";handlers{"};
  CHECK(rejects(notice::config_mirror_invalid_device));
  added().existing["n1"] = {"/dev/sdb", "", "2001:db8::1"};
  CHECK(rejects(notice::config_mirror_addresses));
  added().existing["n1"] = {"/dev/sdb"};
  declare('b', device_disk("/dev/sdb"));
  CHECK(rejects(notice::config_mirror_bypassed));
  added();
  change.upsert.nodes["n2"] = {};
  CHECK(rejects(notice::config_mirror_needs_mirroring));
}

TEST_CASE_METHOD(MirroredVm, "mirror declarations: a mirror is one block disk of one VM") {
  declare('b', device_disk("/dev/drbd70"));
  CHECK(is_accepted());
  declare('b', device_disk(GENERATE("/dev/drbd/by-res/m", "/dev/drbd/by-res/m/0")));
  CHECK(rejects(notice::config_mirror_used_twice));
  for (const char* below :
       {"vg/clusterd_m", "mapper/vg-clusterd_m+meta", "drbd/by-disk/vg/clusterd_m"}) {
    declare('b', device_disk(std::string("/dev/") + below));
    CHECK(rejects(notice::config_mirror_bypassed));
  }
  declare('a', device_disk("/dev/drbd7", "<shareable/>"));
  CHECK(rejects(notice::config_mirror_disk_type));
  declare('a', file_disk("/dev/drbd7"));
  CHECK(rejects(notice::config_mirror_disk_type));
  declare('a', device_disk("/dev/drbd7")).disk_sizes["vda"] = gib(2);
  CHECK(rejects(notice::config_mirror_below_disk));
  declare('a', device_disk("/dev/drbd7")).policy.placement.emplace().allow = {"n2"};
  CHECK(rejects(notice::config_mirror_no_allowed_node));
}

TEST_CASE_METHOD(MirroredVm, "mirror changes: a move never gives up the current data") {
  edited().nodes = {"n2", "n1"};
  CHECK(is_accepted());
  CHECK(finds(notice::config_mirror_moves, Severity::warning));
  SECTION("the remaining copy is stale") {
    assume_stale_copy(mirror(), first);
    CHECK(finds(notice::config_mirror_move_unsafe));
  }
  SECTION("the remaining node is lost") {
    builder.lose("n1");
    CHECK(finds(notice::config_mirror_move_unsafe));
  }
  SECTION("the daemon of the remaining node has restarted, and has not reported yet") {
    ++state.view.voters.at(first).incarnation.value;
    CHECK(finds(notice::config_mirror_move_unsafe));
  }
  SECTION("too few daemons are running to carry out the move") {
    state.view.authority = Authority::restricted;
    CHECK_FALSE(is_accepted());
  }
  SECTION("an outdated file names a dead node") {
    builder.record_death("n2");
    CHECK(finds(notice::config_mirror_target_absent));
  }
  SECTION("Corosync does not know the new node") {
    builder.record_death("n3");
    edited().nodes = {"n1", "n9"};
    CHECK(finds(notice::config_mirror_target_absent));
  }
  SECTION("the guest runs on the removed node") {
    edited().nodes = {"n2", "n3"};
    CHECK(finds(notice::config_mirror_holder_needs_copy));
  }
  SECTION("a backup of the stopped VM reads the removed copy") {
    builder.vm_state("a").holders.clear();
    edited().nodes = {"n2", "n3"};
    CHECK(is_accepted());
    auto& job = state.backups.jobs[{}];
    job.task.vm = id();
    job.run.emplace().executor.node = first;
    CHECK(finds(notice::config_mirror_copy_open));
  }
  SECTION("an interrupted instant restore has its overlays on the removed node") {
    builder.vm_state("a").holders.clear();
    edited().nodes = {"n2", "n3"};
    builder.vm_state("a").disks.restore.emplace().overlay_node = first;
    CHECK(finds(notice::config_mirror_has_overlays));
  }
  SECTION("both nodes change") {
    builder.node("n4");
    edited().nodes = {"n2", "n4"};
    CHECK(finds(notice::config_mirror_both_moved));
  }
}

TEST_CASE_METHOD(MirroredVm, "mirror changes: only a stale, detached copy gets another volume") {
  edited().minor = 8;
  CHECK(rejects(notice::config_mirror_minor_fixed));
  edited().existing["n3"] = {"/dev/sdb"};
  CHECK(rejects(notice::config_mirror_volume_fixed));
  change.upsert.nodes["n3"].mirroring = NodeMirroring{"other", "192.0.2.3"};
  CHECK(finds(notice::config_mirror_volume_fixed));
  assume_stale_copy(mirror(), second);
  CHECK(is_accepted());
}

TEST_CASE_METHOD(MirroredVm, "mirror changes: a guest without a local copy keeps its link") {
  SECTION("port") {
    edited().port = 7800;
  }
  SECTION("address") {
    change.upsert.nodes["n3"].mirroring = NodeMirroring{"vg", "192.0.2.9"};
  }
  CHECK(finds(notice::config_mirror_reconnects, Severity::warning));
  mirror().copies.at(first).observed->facts.disk = MirrorDisk::diskless;
  CHECK(finds(notice::config_mirror_link_needed));
}

TEST_CASE_METHOD(MirroredVm, "mirror changes: a renamed node keeps its copy") {
  builder.node_state("n1").listed_name = "host1";
  change.upsert.nodes["host1"] = state.config.nodes.at("n1");
  commit();
  CHECK(state.config.mirrors.at("m").nodes.front() == "host1");
  CHECK(mirror().phase == MirrorPhase::mirrored);
}

TEST_CASE_METHOD(MirroredVm, "mirror changes: a mirror stays with a guest that may still use it") {
  declare('a', "");
  declare('b', device_disk("/dev/drbd/by-res/m"));
  CHECK(rejects(notice::config_mirror_in_use));
  declare('a', "");
  change.deletions = {{ConfigSection::mirrors, "m"}};
  CHECK(finds(notice::config_mirror_in_use));
  builder.vm_state("a").holders.clear();
  CHECK(is_accepted());
  change.upsert = {};
  CHECK(finds(notice::config_mirror_in_use));
}

TEST_CASE_METHOD(MirroredVm,
                 "mirror changes: a rollback moves no copy, and pruning takes no disk") {
  Configuration other = state.config;
  other.mirrors.at("m").nodes = {"n1", "n2"};
  other.nodes.at("n1").mirroring.reset();
  CHECK(ctl::plan_rollback(state.config, other, {}).changes_nothing());

  ApplyConfiguration request;
  request.upsert.nodes = other.nodes;
  request.upsert.mirrors["listed"] = other.mirrors["unused"];
  StatusReport status;
  VmReport& kept = status.vms.emplace_back();
  kept.name = "a";
  kept.desired = DesiredState::stopped;
  kept.state = VmStatus::stopped;
  CHECK(config::prune_undeclared(request, other, status).deleted ==
        std::vector<std::string>{"mirrors.unused"});
}

TEST_CASE_METHOD(MirroredVm,
                 "mirrored VM: what-if, the reserve and readiness count usable copies") {
  CHECK(eligible_nodes(state, Relations(state.config), id()).eligible ==
        std::vector<std::string>{"n1", "n3"});
  CHECK(forecast(state, {first}, state.time).actions.at(0).to == second);
  CHECK(forecast(state, {}, state.time, {first}).actions.at(0).to == second);
  CHECK_FALSE(forecast(state, {first, second}, state.time).feasible);
  CHECK(reserve_of(state, state.time).ok);
  CHECK(ReadyNodes(state, state.time).best(vm()) == Readiness::ready);

  assume_stale_copy(mirror(), second);
  CHECK_FALSE(forecast(state, {first}, state.time).feasible);
  CHECK_FALSE(forecast(state, {}, state.time, {first}).feasible);
  CHECK_FALSE(reserve_of(state, state.time).ok);
  CHECK(ReadyNodes(state, state.time).best(vm()) == Readiness::failed);
}

TEST_CASE_METHOD(MirroredVm,
                 "mirrored VM: a guest without a local copy depends on the other node") {
  CHECK(forecast(state, {second}, state.time).feasible);
  mirror().phase = MirrorPhase::alone;
  mirror().copies.at(first).state = CopyState::stale;
  CHECK(forecast(state, {outsider}, state.time).feasible);
  CHECK(forecast(state, {second}, state.time).unplaced.at(0).why.reason ==
        notice::forecast_mirror_lost("m"));
  CHECK(forecast(state, {}, state.time, {second}).drain_problems.at(0) ==
        notice::drain_mirror_needed("a", "m", "n3"));
}

TEST_CASE_METHOD(MirroredVm, "mirrored VM: admission needs room on the nodes of the copies") {
  if (GENERATE(false, true)) assume_stale_copy(mirror(), second);
  builder.node_state("n2").facts.total.memory = gib(1);
  edited().nodes = {"n1", "n2"};
  CHECK(rejects(notice::admission_denied));
  declare('b', device_disk("/dev/drbd8"));
  change.upsert.mirrors["x"] = {{"n1", "n3"}, gib(1), 8, 7708};
  CHECK(is_accepted());
  change.upsert.mirrors["x"].nodes = {"n1", "n2"};
  CHECK(finds(notice::admission_denied));
}

TEST_CASE_METHOD(MirroredVm, "mirrored VM: an offline plan uses the copies of a saved status") {
  for (auto& [name, node] : state.config.nodes) node.capacity = Resources{gib(64), 32};
  const auto survives = [&](const StatusReport* saved) {
    return forecast(offline_state(state.config, saved).state, {first}, {}).feasible;
  };
  CHECK(survives(nullptr));
  StatusReport saved;
  saved.mirrors.push_back({.name = "m", .copies = {{.node = "n3", .usable = false}}});
  CHECK_FALSE(survives(&saved));
}

TEST_CASE("mirrored VM: only the primary opens the device, even below a snapshot") {
  MirroredVm site(GENERATE(
      device_disk("/dev/drbd7", "<driver type='qcow2'/>"),
      file_disk("/top", "<backingStore type='block'><source dev='/dev/drbd7'/></backingStore>")));
  const auto may = [&](NodeId node, NodePurpose purpose) {
    return !hard_exclusion(site.state, site.vm(), node, purpose);
  };
  CHECK(may(site.first, NodePurpose::send));
  CHECK(may(site.second, NodePurpose::receive));
  CHECK_FALSE(may(site.second, NodePurpose::open));
  CHECK_FALSE(may(site.second, NodePurpose::send));
  CHECK_FALSE(may(site.outsider, NodePurpose::receive));

  Needs needs = needs_of(site.state, site.vm());
  std::erase_if(needs, [](const auto& need) { return need.second.name != "/dev/drbd7"; });
  REQUIRE(needs.size() == 1);
  CHECK(needs.begin()->second.detail(need_detail::kProbedFormat).empty());
  const std::map<Digest, ResourceResult> results{{needs.begin()->first, {CheckCause::missing}}};
  CHECK(conclude(site.vm(), site.builder.host("n3"), needs, results, 0).problems.empty());
}

TEST_CASE("mirrored VM: a raw disk grows after its mirror, and a qcow2 image does not") {
  const std::string format = GENERATE("raw", "qcow2");
  MirroredVm site(device_disk("/dev/drbd7", "<driver type='" + format + "'/><backingStore/>"));
  CHECK(report_pending_changes(site.state, site.id()).empty());
  site.edited().size = gib(2);
  site.commit();
  CHECK(site.vm().live.pending == (format == "raw"));
  CHECK(due_changes(site.state, site.id()).empty());
  assume_healthy_mirrors(site.state);
  CHECK(due_changes(site.state, site.id())["size/vda"].disk_size == (format == "raw" ? gib(2) : 0));
  site.edited().size = gib(1);
  CHECK(site.finds(notice::config_mirror_never_shrinks, Severity::warning));
}

TEST_CASE("mirror changes: a declared overlay keeps the mirror that is its backing file") {
  const auto overlay = [](const std::string& chain) {
    return file_disk("/overlay", "<driver name='qemu' type='qcow2'/>" + chain);
  };
  MirroredVm bench(
      overlay("<backingStore type='block'><format type='raw'/>"
              "<source dev='/dev/drbd7'/></backingStore>"));
  bench.declare('a', overlay(""));
  CHECK(bench.rejects(notice::config_mirror_backing_omitted));
  bench.declare('a', overlay("<backingStore/>"));  // the operator has flattened it
  CHECK(bench.is_accepted());
}

}  // namespace mirror_changes_test
