#include "clusterd/web/alert_webhook.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/notices/conditions.h"
#include "clusterd/notices/webhook.h"
#include "clusterd/web/api.h"

namespace clusterd::web {
namespace {

using AlertJson = nlohmann::json;

constexpr int kMaxAlertDepth = 8;  // a label of an alert is at depth 4

// The parser and the destructor do not recurse, so the depth can be checked after parsing.
bool is_nested_within(const AlertJson& json, int depth) {
  if (!json.is_structured()) return true;
  return depth > 0 && std::all_of(json.begin(), json.end(), [&](const AlertJson& inner) {
           return is_nested_within(inner, depth - 1);
         });
}

// Returns null unless `json` is an object that has the key.
const AlertJson& alert_member(const AlertJson& json, const char* key) {
  static const AlertJson kAbsent;
  const auto found = json.find(key);
  return found == json.end() ? kAbsent : *found;
}

std::string alert_text(const AlertJson& json, const char* key) {
  const AlertJson& value = alert_member(json, key);
  return value.is_string() ? value.get<std::string>() : "";
}

// The domain is kept, because n1.example.org and n1.example.net may be in different clusters.
std::string alert_node(const AlertJson& labels) {
  std::string node = alert_text(labels, "node");
  if (node.empty()) {
    const std::string instance = alert_text(labels, "instance");
    node = instance.substr(0, instance.rfind(':'));
  }
  return lower_ascii(node);
}

}  // namespace

std::variant<std::vector<NodeCommand>, Notice> parse_alerts(std::string_view body) {
  const AlertJson payload = AlertJson::parse(body, nullptr, false);
  if (!is_nested_within(payload, kMaxAlertDepth)) return notice::webhook_malformed();
  const AlertJson& alerts = alert_member(payload, "alerts");
  if (alert_text(payload, "version") != "4" || !alerts.is_array() || alerts.empty()) {
    return notice::webhook_malformed();
  }
  // A truncated list may lack a firing alert and still have a resolved one of the same name.
  const AlertJson& truncated = alert_member(payload, "truncatedAlerts");
  if (alerts.size() > kMaxAlerts || (!truncated.is_null() && truncated != 0)) {
    return notice::webhook_too_many_alerts(kMaxAlerts);
  }
  std::map<std::pair<std::string, std::string>, NodeCommand> merged;
  for (const AlertJson& alert : alerts) {
    const std::string status = alert_text(alert, "status");
    const AlertJson& labels = alert_member(alert, "labels");
    if ((status != "firing" && status != "resolved") || !labels.is_object()) {
      return notice::webhook_malformed();
    }
    const std::string name = alert_text(labels, "alertname");
    if (!is_name(name)) {
      return notice::webhook_invalid_name(sanitize_line(name, limits::kName),
                                          notice::condition_needs_name());
    }
    const std::string node = alert_node(labels);
    const NodeCommand clear{
        .name = node, .kind = NodeCommandKind::clear_condition, .condition = name};
    NodeCommand& command = merged.try_emplace({node, name}, clear).first->second;
    if (status != "firing") continue;
    command.kind = NodeCommandKind::set_condition;
    const std::string summary = alert_text(alert_member(alert, "annotations"), "summary");
    command.reason = sanitize_line(summary, kConditionDetail);
  }
  std::vector<NodeCommand> commands;
  for (const auto kind : {NodeCommandKind::clear_condition, NodeCommandKind::set_condition}) {
    for (const auto& [key, command] : merged) {
      if (command.kind == kind) commands.push_back(command);
    }
  }
  return commands;
}

AlertWebhook::AlertWebhook(Loop& loop, ClientId first_client,
                           std::function<const ClusterState&()> state,
                           std::function<void(Event)> consume)
    : loop_(loop),
      next_client_(first_client),
      state_(std::move(state)),
      consume_(std::move(consume)) {}

PostHandler AlertWebhook::handler(std::string token) {
  return {
      [](const std::string& path) { return path == kPath; },
      [token](const std::string& given) { return is_same_secret(given, token); },
      [this](const HttpPost& post, Respond respond) { receive(post.body, std::move(respond)); }};
}

void AlertWebhook::receive(std::string_view body, Respond respond) {
  auto parsed = parse_alerts(body);
  if (const auto* problem = std::get_if<Notice>(&parsed)) return respond(api_error(400, *problem));
  loop_.post(
      [this, commands = std::get<0>(std::move(parsed)), respond] { submit(commands, respond); });
}

// One unknown node rejects the whole notification. Alertmanager logs and counts that failure,
// whereas an alert that is skipped because of a wrong label would go unnoticed.
void AlertWebhook::submit(std::vector<NodeCommand> commands, Respond respond) {
  const ClusterState& state = state_();
  if (state.nodes.empty()) return respond(api_error(503, notice::webhook_no_cluster()));
  for (NodeCommand& command : commands) {
    const auto node = std::ranges::find_if(
        state.nodes, [&](const auto& one) { return lower_ascii(one.second.name) == command.name; });
    if (command.name.empty() || node == state.nodes.end()) {
      const std::string shown = sanitize_line(command.name, limits::kDetail);
      return respond(api_error(404, notice::webhook_unknown_node(command.condition, shown)));
    }
    command.name = node->second.name;
  }
  // The delivery must be complete before the first request, which may be rejected at once.
  const ClientId first = next_client_;
  Delivery& delivery = deliveries_[first];
  delivery.respond = std::move(respond);
  while (delivery.waiting.size() < commands.size()) {
    delivery.waiting.insert(ClientId{next_client_.value++});
  }
  delivery.timer = loop_.add_timer(kTimeout, [this, first] {
    Delivery& late = deliveries_.at(first);
    late.timer = Loop::kNoTimer;
    late.response = api_error(503, notice::webhook_timeout());
    for (const ClientId client : std::exchange(late.waiting, {})) consume_(ClientGone{client});
    finish(first);
  });
  for (std::size_t i = 0; i < commands.size(); ++i) {
    consume_(ClientRequest{ClientId{first.value + i}, std::move(commands[i]), "Alertmanager"});
  }
}

void AlertWebhook::reply(ClientId client, const ControlReply& reply) {
  if (reply.more) return;
  for (auto& [first, delivery] : deliveries_) {
    if (delivery.waiting.erase(client) == 0) continue;
    if (reply.code != ReplyCode::done) delivery.response = api_error(503, rejection_of(reply));
    if (delivery.waiting.empty()) finish(first);
    return;
  }
}

void AlertWebhook::finish(ClientId first) {
  Delivery delivery = std::move(deliveries_.extract(first).mapped());
  loop_.cancel_timer(delivery.timer);
  delivery.respond(std::move(delivery.response));
}

}  // namespace clusterd::web
