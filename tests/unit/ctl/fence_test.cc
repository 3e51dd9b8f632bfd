#include "clusterd/ctl/cluster/fence_test.h"

#include "clusterd/codec/json_notice.h"
#include "clusterd/notices/ctl.h"
#include "tests/support/catch.h"

namespace fence_test {

using namespace clusterd;
using namespace clusterd::ctl;

TEST_CASE("fence-test: a device that reports off fails only if its node is running") {
  Json test = Json::parse(R"({"nodes": [
    {"node": "n1", "devices": [{"device": "bmc-n1", "power": "off", "ok": true, "problem": null}]},
    {"node": "n2", "devices": [
      {"device": "bmc-n2", "power": "on", "ok": true, "problem": null},
      {"device": "pdu-n2", "power": "off", "ok": true, "problem": null},
      {"device": "pdu-x", "power": "off", "ok": false,
       "problem": {"code": "external_message"}}]}]})");
  StatusReport status{.nodes = {{.name = "n1", .state = NodeStatus::offline},
                                {.name = "n2", .state = NodeStatus::maintenance}}};
  CHECK(mark_false_power_off(test, status));
  Json& devices = test["nodes"][1]["devices"];
  CHECK(test["nodes"][0]["devices"][0]["ok"] == true);
  CHECK(devices[0]["ok"] == true);
  CHECK(devices[1]["ok"] == false);
  CHECK(devices[1]["problem"] == notice_json(notice::ctl_fence_false_off("pdu-n2", "n2")));
  CHECK(devices[2]["problem"]["code"] == "external_message");

  devices[1]["ok"] = true;
  status.nodes[1].state = NodeStatus::lost;
  CHECK_FALSE(mark_false_power_off(test, status));
  status.nodes[1].state = NodeStatus::daemon_down;
  CHECK(mark_false_power_off(test, status));
}

}  // namespace fence_test
