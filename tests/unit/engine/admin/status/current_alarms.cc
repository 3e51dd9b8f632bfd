// Tests that the alarms of the current status begin and end. Scenarios cannot see these alarms.
#include <algorithm>
#include <memory>

#include "clusterd/codec/json_report.h"
#include "clusterd/codec/json_status.h"
#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/status.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace current_alarms_test {
namespace {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

// Three nodes with working fence devices. web runs on n1.
struct AlarmBench {
  AlarmBench() {
    cluster.node("n1").node("n2").node("n3").vm("web", {.on = "n1"});
    for (const std::string name : {"n1", "n2", "n3"}) {
      NodeState& node = cluster.node_state(name);
      node.facts.votes = {1, 2};
      cluster.node_declaration(name).fencing = {{"bmc-" + name}};
      node.device_status["bmc-" + name] = {node.boot, Power::on, state.time, "", Duration(100)};
    }
    local.detection = 2s;
  }

  [[nodiscard]] bool raises(NoticeCode code) const { return count(code) > 0; }
  [[nodiscard]] std::ptrdiff_t count(NoticeCode code) const {
    const Reserve reserve = reserve_of(state, state.time);
    const StatusReport report = report_current_status(state, local, state.time, &reserve);
    return std::ranges::count_if(report.alarms, [&](const Notice& alarm) { return alarm == code; });
  }
  void add_event(EventKind kind, Duration age) {
    HistoryEvent& event = state.history[state.next_event];
    event.sequence = state.next_event++;
    event.kind = kind;
    event.at = state.time + -age;
    event.vm = cluster.vm_id("web");
    event.node = cluster.node_id("n1");
  }

  ClusterBuilder cluster;
  ClusterState& state = cluster.state();
  LocalView local{.quorate = true, .active = true};
};

}  // namespace

TEST_CASE("alarms: a single host needs no fencing if it is declared to have no reserve") {
  ClusterBuilder cluster;
  ClusterState& state = cluster.node("n1").vm("web", {.on = "n1"}).state();
  const auto alarms = [&] {
    const Reserve reserve = reserve_of(state, state.time);
    const LocalView local{.quorate = true, .active = true};
    return report_current_status(state, local, state.time, &reserve).alarms;
  };
  state.config.cluster.reserve_host_failures = 1;
  CHECK_FALSE(alarms().empty());
  state.config.cluster.reserve_host_failures = 0;
  CHECK(alarms().empty());
  cluster.node("n2");
  CHECK_FALSE(alarms().empty());
}

TEST_CASE_METHOD(AlarmBench, "alarms: a node is dead until it rejoins") {
  cluster.record_death("n2");
  CHECK(raises(notice::alarm_node_dead));
  cluster.come_back("n2");
  CHECK_FALSE(raises(notice::alarm_node_dead));
}

TEST_CASE_METHOD(AlarmBench, "alarms: a node that was shut down matters if the reserve needs it") {
  cluster.record_death("n2");
  cluster.node_state("n2").clean_shutdown.emplace();
  CHECK(raises(notice::alarm_node_offline));
  state.config.cluster.reserve_host_failures = 0;
  CHECK_FALSE(raises(notice::alarm_node_offline));
}

TEST_CASE_METHOD(AlarmBench, "alarms: a node cannot be fenced while its host may be suspended") {
  cluster.node_state("n2").facts.may_sleep = true;
  CHECK(raises(notice::alarm_node_unfenceable));
  cluster.node_state("n2").facts.may_sleep = false;
  CHECK_FALSE(raises(notice::alarm_node_unfenceable));
}

TEST_CASE_METHOD(AlarmBench, "alarms: a node is overloaded until its load falls") {
  const auto samples = std::make_shared<LoadSamples>();
  local.load = samples;
  auto& sample = (*samples)[cluster.node_id("n1")];
  sample.expires = state.time + 1min;
  sample.load.undeclared.cpu = 32'000;
  CHECK(raises(notice::alarm_node_overloaded));
  sample.load.undeclared.cpu = 1000;
  CHECK_FALSE(raises(notice::alarm_node_overloaded));
}

TEST_CASE_METHOD(AlarmBench, "alarms: a failure domain is at risk while it has most of the votes") {
  state.config.cluster.reserve_failure_domains = {"rack"};
  cluster.node_declaration("n1").labels["rack"] = "a";
  cluster.node_declaration("n2").labels["rack"] = "a";
  cluster.node_declaration("n3").labels["rack"] = "c";
  CHECK(raises(notice::alarm_failure_domain_at_risk));
  cluster.node_declaration("n2").labels["rack"] = "b";
  CHECK_FALSE(raises(notice::alarm_failure_domain_at_risk));
}

TEST_CASE_METHOD(AlarmBench, "alarms: an RTO is at risk while the predicted downtime exceeds it") {
  add_event(EventKind::vm_starting, 2s);
  add_event(EventKind::vm_running, 1s);
  cluster.declaration("web").policy.rto = Duration(1s);
  CHECK(raises(notice::alarm_rto_at_risk));
  cluster.declaration("web").policy.rto = Duration(1min);
  CHECK_FALSE(raises(notice::alarm_rto_at_risk));
}

TEST_CASE_METHOD(AlarmBench, "alarms: a missed RTO is reported for a day") {
  cluster.declaration("web").policy.rto = Duration(10s);
  FailoverRecord& failover = state.failovers[1];
  failover.ring = failover.view_installed = state.time + -1min;
  failover.vms[cluster.vm_id("web")].active = state.time;
  CHECK(raises(notice::alarm_rto_missed));
  state.time = state.time + 24h;
  CHECK_FALSE(raises(notice::alarm_rto_missed));
}

TEST_CASE_METHOD(AlarmBench, "alarms: a check that has failed differs from one without a result") {
  auto& readiness = cluster.vm_state("web").readiness;
  readiness.needs = Digest(1);
  readiness.unready.insert_or_assign(cluster.node_id("n2"), {{.cause = CheckCause::missing}});
  CHECK(raises(notice::alarm_vm_node_not_ready));
  CHECK_FALSE(raises(notice::alarm_vm_readiness_unknown));
  readiness.unready.insert_or_assign(cluster.node_id("n2"), {{.cause = CheckCause::timeout}});
  CHECK_FALSE(raises(notice::alarm_vm_node_not_ready));
  CHECK(raises(notice::alarm_vm_readiness_unknown));
  readiness.unready.clear();
  CHECK_FALSE(raises(notice::alarm_vm_readiness_unknown));
}

TEST_CASE_METHOD(AlarmBench, "alarms: a large status has one entry for nodes with the same fault") {
  constexpr std::uint32_t kNodes = 100;
  for (std::uint32_t id = 4; id <= kNodes; ++id) cluster.node("n" + std::to_string(id));
  auto& readiness = cluster.vm_state("web").readiness;
  readiness.needs = Digest(1);
  std::set<std::string> faulty;
  for (const auto& [id, node] : state.nodes) {
    if (id.value > 50 || id.value == 20) {
      readiness.ready.insert(id);
    } else {
      readiness.unready.insert_or_assign(id, {{.cause = CheckCause::missing}});
      faulty.insert(node.name);
    }
  }
  const Reserve reserve = reserve_of(state, state.time);
  const StatusReport status = report_current_status(state, local, state.time, &reserve);
  const ReadinessReport& summary = status.vms.at(0).readiness.value();
  CHECK(summary.ready.size() == kMaxListedNodes);
  CHECK(summary.ready_count == kNodes - faulty.size());
  REQUIRE(summary.problems.size() == 2);  // the VM's own node has its own entry
  const auto saved = std::get<StatusReport>(read_status(to_json(status)));
  for (const NodeReport& node : status.nodes) {
    const auto concerns = [&](const auto& problem) { return problem.concerns(node); };
    CHECK(std::ranges::any_of(summary.problems, concerns) == faulty.contains(node.name));
    CHECK(std::ranges::any_of(saved.vms.at(0).readiness->problems, concerns) ==
          faulty.contains(node.name));
  }
  const auto alarm = std::ranges::find_if(
      status.alarms, [](const Notice& one) { return one == notice::alarm_vm_node_not_ready; });
  REQUIRE(alarm != status.alarms.end());
  CHECK(std::ranges::count_if(alarm->parts, [&](const NoticePart& part) {
          return faulty.contains(part.text);
        }) >= std::ssize(faulty));
}

TEST_CASE_METHOD(AlarmBench, "alarms: a fault that several VMs and nodes have is one alarm") {
  for (int i = 0; i < 12; ++i) cluster.vm("vm" + std::to_string(i), {.on = "n1"});
  for (int i = 0; i < 12; ++i) {
    auto& readiness = cluster.vm_state("vm" + std::to_string(i)).readiness;
    readiness.needs = Digest(1);
    for (const char* node : {"n2", "n3"}) {
      readiness.unready.insert_or_assign(cluster.node_id(node), {{.cause = CheckCause::timeout}});
    }
  }
  CHECK(count(notice::alarm_vm_readiness_unknown) == 1);
}

TEST_CASE_METHOD(AlarmBench, "alarms: the first query of a fence device is awaited quietly") {
  NodeState& node = cluster.node_state("n1");
  for (const NoticeCode code : std::initializer_list<NoticeCode>{
           notice::alarm_node_unfenceable, notice::alarm_vms_unprotected,
           notice::alarm_reserve_insufficient}) {
    CAPTURE(code.name);
    node.device_status.clear();
    CHECK_FALSE(raises(code));
    node.device_status["bmc-n1"] = {node.boot, Power::unknown, state.time, "", Duration(100)};
    CHECK(raises(code));
  }
}

TEST_CASE_METHOD(AlarmBench, "alarms: the health of a guest is unknown until its checks run") {
  Health& health = cluster.vm_state("web").holders.at(cluster.host("n1")).health;
  health = Health::unknown;
  CHECK(raises(notice::alarm_vm_health_unknown));
  health = Health::healthy;
  CHECK_FALSE(raises(notice::alarm_vm_health_unknown));
}

TEST_CASE_METHOD(AlarmBench, "alarms: a domain is undeclared until it stops") {
  auto& undeclared = cluster.node_state("n2").facts.undeclared;
  undeclared[VmId{numbered_uuid(9, 1)}].name = "old";
  CHECK(raises(notice::alarm_vm_undeclared));
  undeclared.clear();
  CHECK_FALSE(raises(notice::alarm_vm_undeclared));
}

}  // namespace current_alarms_test
