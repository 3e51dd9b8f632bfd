// What a drill chooses, what it refuses, and how it reads its evidence.
#include "clusterd/ctl/drill/fence_steps.h"
#include "clusterd/model/vm/canary_mirror.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_drill.h"
#include "tests/support/catch.h"
#include "tests/support/notices.h"

namespace clusterd::ctl::drill::decisions_test {
namespace {

using std::chrono::seconds;

TEST_CASE("drill: the defaults are those of the VMs that may run everywhere") {
  Configuration config;
  StatusReport status;
  for (const char* name : {"n1", "n2", "n3"}) {
    status.nodes.push_back({.name = name, .state = NodeStatus::online, .declared = true});
  }
  status.nodes[2].state = NodeStatus::maintenance;
  const auto plan = [&](const DrillSetup& setup) {
    return plan_drill(config, status, {}, setup, "n2");
  };
  CHECK(std::get<Notice>(plan({})) == notice::drill_needs_storage);
  config.storage["empty"].directory = "/srv/a";
  config.storage["used"].directory = "/srv/b";
  VmDeclaration vm;
  vm.hardware.disks["vda"].storage = "used";
  vm.hardware.networks["eth0"] = {.bridge = "br0", .vlan = 12, .mac = "52:00:00:00:00:01"};
  config.vms["web"] = vm;
  vm.hardware.networks["eth0"] = {.bridge = "dmz"};
  vm.policy.placement.emplace().allow = {"n1"};
  config.vms["proxy"] = vm;
  const auto chosen = std::get<DrillPlan>(plan({}));
  CHECK(chosen.nodes == std::vector<std::string>{"n2", "n1"});
  CHECK(chosen.skipped == std::vector<std::string>{"n3"});
  CHECK(chosen.storage == "used");
  CHECK(chosen.networks == std::vector<DeclaredNetwork>{{.bridge = "br0", .vlan = 12}});
  CHECK(std::get<Notice>(plan({.storage = "san"})) == notice::drill_storage_unsuitable);
  CHECK(std::get<Notice>(plan({.nodes = {"n9"}})) == notice::drill_node_unusable);
  CHECK(std::get<Notice>(plan({.networks = {"br0,vlan=x"}})) == notice::drill_network_invalid);
}

struct OnlineNodes {
  OnlineNodes() {
    for (const char* name : {"n1", "n2", "n3"}) {
      status.nodes.push_back({.name = name, .state = NodeStatus::online, .declared = true});
    }
  }
  std::variant<DrillPlan, Notice> plan(const DrillSetup& setup) const {
    return plan_drill(config, status, volumes, setup, "n2");
  }
  Notice rejection(const DrillSetup& setup) const { return std::get<Notice>(plan(setup)); }

  Configuration config;
  StatusReport status;
  std::vector<VolumeReport> volumes;
};

TEST_CASE_METHOD(OnlineNodes, "drill: a LUN must be named, and be free") {
  for (const std::string name : {"free", "left", "alias", "own", "backing"}) {
    config.storage["san"].luns[name] = "/dev/" + name;
  }
  volumes = {{{"san", "left"}, {"/dev/before", "deleted"}}, {{"old", "a"}, {"/dev/alias", "db"}}};
  VmDeclaration vm;
  vm.domain.devices["disk vda"].writes = "/dev/own";
  vm.domain.devices["disk vda"].reads = {"/dev/backing"};
  config.vms["web"] = vm;
  CHECK(rejection({}) == notice::drill_needs_lun("san", std::vector<std::string>{"free"}));
  CHECK(rejection({.storage = "san/left"}) == notice::drill_lun_taken("san/left", "deleted"));
  CHECK(rejection({.storage = "san/alias"}) == notice::drill_lun_taken("san/alias", "db"));
  CHECK(rejection({.storage = "san/own"}) == notice::drill_lun_taken("san/own", "web"));
  CHECK(rejection({.storage = "san/backing"}) == notice::drill_lun_taken("san/backing", "web"));
  CHECK(rejection({.storage = "san/other"}) == notice::drill_storage_unsuitable);
  CHECK(std::get<DrillPlan>(plan({.storage = "san/free"})).lun == "free");
  config.storage["shared"].directory = "/srv";
  CHECK(std::get<DrillPlan>(plan({})).storage == "shared");
  CHECK(rejection({.storage = "shared/free"}) == notice::drill_storage_unsuitable);
  vm.hardware.disks["vda"].storage = "san";
  config.vms["web"] = vm;
  CHECK(rejection({}) == notice::drill_needs_lun);
}

TEST_CASE_METHOD(OnlineNodes, "drill: a mirror confines the canary to its nodes, and needs both") {
  config.storage["local"].mirrors = MirrorPool{{"n3", "n1"}};
  const auto chosen = std::get<DrillPlan>(plan({}));
  CHECK(chosen.nodes == std::vector<std::string>{"n1", "n3"});
  CHECK(chosen.without_copy == std::vector<std::string>{"n2"});
  CHECK(rejection({.nodes = {"n1", "n2"}}) == notice::drill_node_lacks_copy("n2", "local"));
  status.nodes[2].state = NodeStatus::maintenance;
  CHECK(rejection({.nodes = {"n1"}}) == notice::drill_node_unusable("n3"));
}

TEST_CASE("drill: only a name with a whole UUID is that of a canary's mirror") {
  const VmId canary{*Uuid::parse("00112233-4455-6677-8899-aabbccddeeff")};
  CHECK(is_canary_mirror(canary_mirror(canary)));
  for (const std::string& name : {canary_name(canary), canary_name(canary) + "-vda-00112233",
                                  canary_mirror(canary) + "-data", canary.str()}) {
    CHECK_FALSE(is_canary_mirror(name));
  }
}

TEST_CASE("drill: a device that cannot be identified needs a reserve that no option waives") {
  StatusReport status;
  ReserveReport spent;
  const FenceRisk unidentified{{"pdu"}, true};
  status.vms.push_back({.name = "canary"});
  CHECK_FALSE(reserve_obstacle(status, spent, unidentified, "canary"));
  status.vms.push_back({.name = "web"});
  CHECK(reserve_obstacle(status, spent, {}, "canary") == notice::drill_spends_reserve);
  CHECK_FALSE(reserve_obstacle(status, spent, {{}, true}, "canary"));
  CHECK(reserve_obstacle(status, spent, unidentified, "canary") ==
        notice::drill_identity_needs_reserve);
  const ReserveReport kept{.tolerated = 1, .ok = true};
  CHECK_FALSE(reserve_obstacle(status, kept, unidentified, "canary"));
  status.undeclared.push_back({.name = "stray"});
  CHECK(reserve_obstacle(status, kept, unidentified, "canary") ==
        notice::drill_identity_endangers_vm);
}

TEST_CASE("drill: a missing storage heartbeat does not prevent one") {
  StatusReport status;
  status.vms.push_back({.name = "web"});
  ReserveReport reserve;
  reserve.limit.cause = LimitCause::no_heartbeat;
  CHECK_FALSE(reserve_obstacle(status, reserve, {}, "canary"));
  CHECK_FALSE(reserve_obstacle(status, reserve, {{"pdu"}, false}, "canary"));
  reserve.domains.emplace_back().limit.emplace();
  CHECK(reserve_obstacle(status, reserve, {}, "canary") == notice::drill_spends_reserve);
}

TEST_CASE("drill: a new boot must find every flushed record of the same disk") {
  const auto before = parse_canary_state(
      "0000000000001000: 0x4c4c5244 0x00000011 0x00000033 0x00000000\r\n"
      "0000000000001010: 0x00000010 0x0000000f 0x00000000\r\n");
  REQUIRE(before);
  CHECK_FALSE(parse_canary_state("0000000000001000: 0x0 0x0 0x0 0x0 0x0 0x0 0x0"));
  CHECK_FALSE(check_records(*before, {.boot = 0x21, .disk = 0x33, .found = 16}, "n1"));
  CHECK(check_records(*before, {.boot = 0x21, .disk = 0x33, .found = 15}, "n1") ==
        notice::drill_records_lost("n1", 15, 16));
  const auto gap = CanaryState::Fault::records;
  CHECK(check_records(*before, {0x21, 0x33, 1, 2, 16, gap}, "n1") ==
        notice::drill_records_lost("n1", 1, 16));
  CHECK(check_records(*before, {.boot = 0x21, .disk = 0x35, .found = 16}, "n1") ==
        notice::drill_records_lost);
}

TEST_CASE("drill: only the method under test may have taken the node down") {
  using enum EventKind;
  using Events = std::vector<std::tuple<int, EventKind, std::string>>;
  const auto evaluate = [](const FenceMethod& method, const Events& later) {
    std::vector<NamedEvent> events{{{.kind = command}, "n1"}};
    for (const auto& [at, kind, node] : later) {
      events.push_back(
          {{.at = ClusterTime{at * 1000}, .kind = kind, .notice = notice::external_message("")},
           node});
    }
    return evaluate_fence(fence_evidence(events, "n1"), "n1", method,
                          {seconds(3), seconds(4), seconds(41)});
  };
  CHECK_FALSE(evaluate({}, {{30, node_lost, "n1"}, {41, node_dead, "n1"}}));
  CHECK_FALSE(
      evaluate({}, {{38, fence_started, "n1"}, {40, node_lost, "n1"}, {41, node_dead, "n1"}}));
  CHECK(evaluate({}, {{38, fence_started, "n1"}, {45, node_lost, "n1"}, {46, node_dead, "n1"}}) ==
        notice::drill_watchdog_did_not_reset);
  CHECK(evaluate({}, {{61, node_joined, "n1"}}) == notice::drill_watchdog_did_not_reset);
  CHECK(evaluate({}, {{55, node_lost, "n1"}, {56, node_dead, "n1"}}) ==
        notice::drill_watchdog_did_not_reset);
  const FenceMethod pdu{"pdu"};
  CHECK_FALSE(
      evaluate(pdu, {{1, fence_started, "n1"}, {9, node_lost, "n1"}, {9, node_dead, "n1"}}));
  CHECK(evaluate(pdu, {{1, fence_started, "n1"}, {9, node_lost, "n2"}, {9, fence_failed, "n1"}}) ==
        notice::drill_other_node_lost);
  CHECK(evaluate(pdu, {{1, fence_started, "n1"}, {5, fence_failed, "n1"}}) ==
        notice::drill_device_failed);
}

}  // namespace
}  // namespace clusterd::ctl::drill::decisions_test
