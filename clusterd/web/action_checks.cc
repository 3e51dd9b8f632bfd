#include "clusterd/web/action_checks.h"

#include <algorithm>
#include <cstddef>
#include <string_view>
#include <variant>

namespace clusterd::web {
namespace {

std::variant<ControlRequest, Notice> command_to_check(const ActionTarget& target, Parameters body) {
  const Route& route = target.action->route;
  const auto is_confirmation = [](std::string_view key) { return key == "confirm"; };
  // Of two values of one key, the first one counts.
  if (std::ranges::any_of(route.parameters, is_confirmation)) {
    body.emplace_back("confirm", target.subject);
  }
  auto request = route_request(route, {{"name", target.subject}}, body);
  if (auto* command = std::get_if<ControlRequest>(&request)) {
    // The order still lacks its disks, so it would be invalid.
    if (auto* restore = std::get_if<RestoreRequest>(command)) restore->order.reset();
  }
  return request;
}

ActionChecks::Result check_result_of(const ControlReply& reply) {
  ActionChecks::Result result{reply.payload};
  if (reply.code == ReplyCode::rejected) result.refusal = rejection_of(reply);
  return result;
}

}  // namespace

const ActionChecks::Result& ActionChecks::check(const ActionTarget& target, Parameters body) {
  const std::string path = std::string(target.action->route.path) + "/" + target.subject;
  const auto [entry, is_new] = results_.try_emplace(std::pair(path, body));
  Result& result = entry->second;
  if (!is_new) return result;
  const auto request = command_to_check(target, std::move(body));
  if (const auto* problem = std::get_if<Notice>(&request)) {
    result.refusal = *problem;
  } else {
    result = check_result_of(reader_.ask(std::get<ControlRequest>(request)));
  }
  return result;
}

std::vector<ActionChecks::Result> ActionChecks::forecast(const std::vector<Order>& orders) {
  std::vector<Result> results(orders.size());
  std::vector<ControlRequest> commands;
  for (std::size_t i = 0; i < orders.size(); ++i) {
    auto request = command_to_check(orders[i].target, orders[i].body);
    if (const auto* problem = std::get_if<Notice>(&request)) {
      results[i].refusal = *problem;
    } else {
      commands.push_back(std::get<ControlRequest>(std::move(request)));
    }
  }
  const std::vector<CommandForecast> forecasts = reader_.forecast_commands(commands, budget_);
  std::size_t next = 0;
  for (Result& result : results) {
    if (result.refusal) continue;
    const CommandForecast& details = forecasts.at(next++);
    result = check_result_of(details.reply);
    result.details = details;
  }
  return results;
}

ActionChecks::Result ActionChecks::forecast(const ActionTarget& target, Parameters body) {
  return forecast(std::vector<Order>(1, Order{target, std::move(body)})).front();
}

}  // namespace clusterd::web
