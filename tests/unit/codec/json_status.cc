// Tests the reader for a saved `status --json`.
#include "clusterd/codec/json_status.h"

#include "clusterd/codec/json_report.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/status.h"
#include "tests/support/catch.h"

namespace json_status_test {

namespace {

using namespace clusterd;

// Returns the path of each problem.
std::vector<std::string> problems(const std::string& text) {
  const auto read = read_status(text);
  std::vector<std::string> paths;
  if (const auto* found = std::get_if<std::vector<StatusProblem>>(&read)) {
    for (const auto& one : *found) paths.push_back(one.message.substr(0, one.message.find(':')));
  }
  return paths;
}

StatusReport sample() {
  StatusReport report;
  NodeReport n1;
  n1.id = NodeId(7);
  n1.name = "n1";
  n1.state = NodeStatus::online;
  n1.role = NodeRole::backup;
  n1.declared = true;
  n1.capacity = {1ULL << 36, 32};
  n1.memory_total = (1ULL << 36) - 5;
  n1.memory_used = 77;
  n1.vcpus_total = 128;
  n1.vcpus_used = 9;
  report.nodes.push_back(n1);
  VmReport web;
  web.name = "web";
  web.uuid = "00000000-0000-4000-8000-000000000001";
  web.desired = DesiredState::stopped;
  web.declared = DesiredState::running;
  web.state = VmStatus::stopping;
  web.node = "n1";
  web.priority = 600;
  web.size = {1ULL << 32, 3};
  web.preemptible = true;
  report.vms.push_back(web);
  return report;
}

using Lines = std::vector<std::string>;

}  // namespace

TEST_CASE("json_status: the output of status can be read back") {
  const StatusReport report = sample();
  const auto read = read_status(to_json(report));
  REQUIRE(std::holds_alternative<StatusReport>(read));
  const auto& again = std::get<StatusReport>(read);
  REQUIRE(again.nodes.size() == 1);
  CHECK(again.nodes[0].id == NodeId(7));
  CHECK(again.nodes[0].name == "n1");
  CHECK(again.nodes[0].state == NodeStatus::online);
  CHECK(again.nodes[0].role == NodeRole::backup);
  CHECK(again.nodes[0].declared);
  CHECK(again.nodes[0].capacity == report.nodes[0].capacity);
  CHECK(again.nodes[0].memory_total == report.nodes[0].memory_total);
  CHECK(again.nodes[0].vcpus_total == 128);
  REQUIRE(again.vms.size() == 1);
  CHECK(again.vms[0].name == "web");
  CHECK(again.vms[0].uuid == report.vms[0].uuid);
  CHECK(again.vms[0].desired == DesiredState::stopped);
  CHECK(again.vms[0].declared == DesiredState::running);
  CHECK(again.vms[0].state == VmStatus::stopping);
  CHECK(again.vms[0].node == "n1");
  CHECK(again.vms[0].priority == 600);
  CHECK(again.vms[0].size == report.vms[0].size);
  CHECK(again.vms[0].preemptible);
  CHECK(to_json(again).find("\"capacity\":{") != std::string::npos);
}

TEST_CASE("json_status: the reason of a node is kept unless it is a quarantine") {
  StatusReport report = sample();
  const auto reason = [&] {
    return std::get<StatusReport>(read_status(to_json(report))).nodes.at(0).reason;
  };
  report.nodes[0].reason = notice::external_message("libvirt is down");
  CHECK(reason() == report.nodes[0].reason);
  report.nodes[0].reason = notice::node_in_quarantine(Duration(60000), 3);
  CHECK_FALSE(reason());
}

TEST_CASE("json_status: optional keys may be absent") {
  const auto read = read_status(
      R"({"cluster": {"name": "prod"},
          "nodes": [{"name": "n1", "state": "online", "role": "worker", "memory_total": 68719476736,
                     "memory_used": 12884901888, "vcpus_total": 32, "vcpus_used": 6, "vms": 3}],
          "vms": [{"name": "web1", "desired": "running", "state": "running", "node": "n1",
                   "health": "healthy", "priority": 600, "reason": null},
                  {"name": "web2", "desired": "running", "state": "pending", "node": null}],
          "operations": []})");
  REQUIRE(std::holds_alternative<StatusReport>(read));
  const auto& status = std::get<StatusReport>(read);
  CHECK(status.nodes[0].declared);
  CHECK(status.vms[1].node.empty());
  CHECK_FALSE(status.vms[0].declared);
}

TEST_CASE("json_status: invalid JSON and other documents are rejected") {
  const auto read = read_status("{\"nodes\": [}");
  REQUIRE(std::get<std::vector<StatusProblem>>(read).size() == 1);
  CHECK(std::get<std::vector<StatusProblem>>(read)[0].offset == 11);
  CHECK(problems("").size() == 1);
  CHECK(problems("[1e999]").size() == 1);
  CHECK(problems("[]") == Lines{"nodes", "vms"});
  CHECK(problems("{\"nodes\": [], \"vms\": 3}") == Lines{"vms"});
}

TEST_CASE("json_status: every problem is reported with its path") {
  CHECK(problems(R"({"nodes": [{"name": "n1", "state": "online", "role": "boss"},
                               {"name": "n1", "state": 3, "memory_total": -1},
                               7],
                     "vms": [{"name": "", "desired": "running", "state": "running", "node": "n9"},
                             {"name": "a", "uuid": "x", "desired": "on", "vcpus": 1.5}]})") ==
        Lines{"nodes[0].role", "nodes[1].state", "nodes[1].memory_total", "nodes[1].name",
              "nodes[2]", "vms[0].name", "vms[0].node", "vms[1].uuid", "vms[1].desired",
              "vms[1].state", "vms[1].vcpus"});
}

}  // namespace json_status_test
