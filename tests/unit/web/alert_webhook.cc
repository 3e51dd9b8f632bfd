// Tests the webhook from Alertmanager's payload to the commands and the response.
#include "clusterd/web/alert_webhook.h"

#include <utility>

#include "clusterd/notices/requests.h"
#include "clusterd/notices/webhook.h"
#include "tests/support/catch.h"

namespace alert_webhook_test {

using namespace clusterd;
using namespace clusterd::web;

namespace {

std::string alert(const std::string& status, const std::string& labels) {
  return R"({"status":")" + status + R"(","annotations":{"summary":"a\nb"},"labels":{)" + labels +
         "}}";
}

std::string payload(const std::string& alerts, const std::string& more = "") {
  return R"({"version":"4",)" + more + R"("alerts":[)" + alerts + "]}";
}

const std::string kOnN1 = R"("alertname":"Ups","instance":"N1:9100")";
const std::string kOnN2 = R"("alertname":"Ups","node":"n2","instance":"n1:9100")";
const std::string kTwoNodes = payload(alert("firing", kOnN1) + "," + alert("resolved", kOnN2));

// Runs posted work at once, and has one timer.
struct WebhookBench : Loop {
  WebhookBench() {
    state.nodes[NodeId{1}].name = "n1";
    state.nodes[NodeId{2}].name = "n2";
  }
  Status add_fd(int, std::function<void(FdEvent)>) override { return ok_status(); }
  void remove_fd(int) override {}
  TimerId add_timer(Duration, std::function<void()> on_expiry) override {
    timer = std::move(on_expiry);
    return 1;
  }
  void cancel_timer(TimerId) override { timer = nullptr; }
  void post(std::function<void()> work) override { work(); }

  void receive(const std::string& body) {
    webhook.receive(body,
                    [this](const HttpResponse& response) { statuses.push_back(response.status); });
  }
  void reply(std::size_t request, const ControlReply& content = {}) {
    webhook.reply(std::get<ClientRequest>(events.at(request)).client, content);
  }

  ClusterState state;
  std::vector<Event> events;
  std::vector<int> statuses;
  std::function<void()> timer;
  AlertWebhook webhook{*this, ClientId{7}, [this]() -> const ClusterState& { return state; },
                       [this](Event event) { events.push_back(std::move(event)); }};
};

}  // namespace

TEST_CASE("webhook: the label `node` wins over `instance`, and firing wins over resolved") {
  const auto commands = std::get<0>(
      parse_alerts(payload(alert("resolved", kOnN1) + "," + alert("firing", kOnN1) + "," +
                               alert("resolved", kOnN1) + "," + alert("resolved", kOnN2),
                           R"("truncatedAlerts":0,)")));
  REQUIRE(commands.size() == 2);
  CHECK(commands[0].name == "n2");
  CHECK(commands[0].kind == NodeCommandKind::clear_condition);
  CHECK(commands[1].name == "n1");
  CHECK(commands[1].kind == NodeCommandKind::set_condition);
  CHECK(commands[1].condition == "Ups");
  CHECK(commands[1].reason == "a b");
}

TEST_CASE("webhook: invalid payloads are rejected") {
  const auto problem = [](const std::string& body) { return std::get<Notice>(parse_alerts(body)); };
  const std::string valid = alert("firing", kOnN1);
  const std::string deep = R"("x":)" + std::string(50000, '[') + std::string(50000, ']') + ",";
  for (const std::string& body : std::vector<std::string>{
           "", "[]", "{", R"({"version":"3","alerts":[)" + valid + "]}", payload(""),
           payload(valid + ",7"), payload(alert("pending", kOnN1)), payload(valid, deep)}) {
    CHECK(problem(body) == notice::webhook_malformed);
  }
  for (const char* labels : {R"("node":"n1")", R"("alertname":7)", R"("alertname":"a b")"}) {
    CHECK(problem(payload(alert("firing", labels))) == notice::webhook_invalid_name);
  }
  std::string many = valid;
  for (std::size_t i = 0; i < kMaxAlerts; ++i) many += "," + valid;
  CHECK(problem(payload(many)) == notice::webhook_too_many_alerts);
  CHECK(problem(payload(valid, R"("truncatedAlerts":1,)")) == notice::webhook_too_many_alerts);
}

TEST_CASE_METHOD(WebhookBench, "webhook: a rejected notification issues no command") {
  receive("{");
  for (const char* labels :
       {R"("alertname":"Ups","node":"n1.example.org")", R"("alertname":"Ups")"}) {
    receive(payload(alert("firing", kOnN1) + "," + alert("firing", labels)));
  }
  state = {};
  receive(kTwoNodes);
  CHECK(statuses == std::vector<int>{400, 404, 404, 503});
  CHECK(events.empty());
}

TEST_CASE_METHOD(WebhookBench, "webhook: the response is 200 only if every command was applied") {
  receive(kTwoNodes);
  REQUIRE(events.size() == 2);
  SECTION("both succeed") {
    reply(1);
    CHECK(statuses.empty());
    reply(0);
    CHECK(statuses == std::vector<int>{200});
  }
  SECTION("one fails") {
    reply(0, {ReplyCode::unavailable, {notice::request_node_unavailable()}});
    reply(1);
    CHECK(statuses == std::vector<int>{503});
  }
  SECTION("one takes too long") {
    reply(0);
    std::exchange(timer, nullptr)();
    reply(1);
    CHECK(statuses == std::vector<int>{503});
    CHECK(std::holds_alternative<ClientGone>(events.at(2)));
  }
  CHECK(!timer);
}

TEST_CASE("webhook: only the exact token is accepted") {
  WebhookBench bench;
  const PostHandler handler = bench.webhook.handler("secret");
  CHECK(handler.accepts_token("secret"));
  for (const char* wrong : {"", "s", "Secret", "secreT", "secrets"}) {
    CHECK_FALSE(handler.accepts_token(wrong));
  }
  CHECK_FALSE(handler.for_users);
}

}  // namespace alert_webhook_test
