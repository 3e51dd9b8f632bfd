// A long list of VMs shows its problems, and a filter selects VMs.
#include <string>

#include "clusterd/ctl/status/alarm_text.h"
#include "clusterd/ctl/status/status.h"
#include "clusterd/ctl/vm/vm_list.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/status.h"
#include "tests/support/catch.h"

namespace vm_list_output_test {

using namespace clusterd;
using namespace clusterd::ctl;

// The VMs that need attention most come last.
StatusReport large_status() {
  StatusReport status;
  const auto add = [&](const std::string& name, VmStatus state, const char* node) -> VmReport& {
    return status.vms.emplace_back(VmReport{.name = name, .state = state, .node = node});
  };
  for (int i = 0; i < 500; ++i) add("web" + std::to_string(i), VmStatus::running, "n1");
  for (int i = 0; i < 500; ++i) add("new" + std::to_string(i), VmStatus::pending, "");
  add("ill", VmStatus::running, "n2").health = Health::unhealthy;
  add("crashed", VmStatus::failed, "n2");
  return status;
}

bool lists(const std::string& text, const std::string& name) {
  return text.find("\n" + name + " ") != std::string::npos;
}

TEST_CASE("vm list: a long list is shortened to its problems, with waiting VMs last") {
  const std::string text = format_vms(large_status(), {});
  CHECK(lists(text, "ill"));
  CHECK(lists(text, "crashed"));
  CHECK(lists(text, "new0"));
  CHECK_FALSE(lists(text, "new499"));
  CHECK_FALSE(lists(text, "web0"));
  CHECK(lists(format_vms(large_status(), {.all = true}), "web499"));
}

TEST_CASE("vm list: a filter lists every VM that meets all of its conditions") {
  const auto filtered = [](const VmFilter& filter) { return format_vms(large_status(), {filter}); };
  CHECK(lists(filtered({.problems = true}), "new499"));
  CHECK_FALSE(lists(filtered({.problems = true}), "web0"));
  CHECK(lists(filtered({.name = "b49"}), "web499"));
  CHECK_FALSE(lists(filtered({.name = "b49"}), "new499"));
  const std::string both = filtered({.node = "n2", .state = "running"});
  CHECK(lists(both, "ill"));
  CHECK_FALSE(lists(both, "crashed"));
  CHECK_FALSE(lists(both, "web0"));
}

TEST_CASE("vm list: a node is known in any case and with blanks, but blanks alone name none") {
  StatusReport status = large_status();
  status.nodes.emplace_back().name = "n2";
  const VmFilter filter{.name = " ILL", .node = "N2 "};
  CHECK_FALSE(check_filter(status, filter).has_value());
  CHECK(lists(format_vms(status, {filter}), "ill"));
  CHECK(check_filter(status, {.node = " "}).has_value());
}

TEST_CASE("status: the first line counts nodes and VMs, and internal details need --verbose") {
  StatusReport status = large_status();
  status.initialized = status.quorate = status.synced = true;
  status.epoch = 4711;
  status.coordinator = "leader";
  for (const NodeStatus state : {NodeStatus::online, NodeStatus::online, NodeStatus::dead}) {
    status.nodes.emplace_back().state = state;
  }
  OperationReport& operation = status.operations.emplace_back();
  operation.id = "8.15";
  operation.executor = "worker7";
  const std::string text = format_status(status, false);
  CHECK_THAT(text.substr(0, text.find('\n')),
             Catch::Contains("2 of 3") && Catch::Contains("501 of 1002"));
  for (const char* internal : {"4711", "leader", "8.15", "worker7"}) {
    CHECK_THAT(text, !Catch::Contains(internal));
    CHECK_THAT(format_status(status, false, {}, true), Catch::Contains(internal));
  }
}

TEST_CASE("status: an outage comes first with its VMs and its command, and hides most warnings") {
  const std::optional<Notice> none;
  const std::vector<Notice> alarms{
      notice::alarm_node_overloaded("n2"), notice::alarm_no_fence_device("n3"),
      notice::alarm_vm_undeclared("old", "n2"), notice::alarm_vm_down("db1", "n1", none),
      notice::alarm_node_lost("n1", none)};
  const auto shown = [&](const std::vector<Notice>& active, bool all) {
    const std::string text = format_alarms(active, false, all);
    std::vector<bool> found;
    for (const Notice& alarm : active) found.push_back(text.find(render(alarm)) != text.npos);
    return found;
  };
  CHECK(shown(alarms, false) == std::vector{true, true, false, false, true});
  CHECK(shown(alarms, true) == std::vector<bool>(5, true));
  CHECK(shown({alarms.begin(), alarms.begin() + 3}, false) == std::vector<bool>(3, true));

  const std::string text = format_alarms(alarms, false, false);
  const std::size_t first_warning = text.find(render(alarms[0]));
  CHECK(text.find("db1") < first_warning);
  CHECK(text.find(advice_of(alarms.back())->command) < first_warning);
}

}  // namespace vm_list_output_test
