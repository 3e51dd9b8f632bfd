// Replaces the commands in advice with the buttons and the links that do the same.
#include <fmt/core.h>

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/web/offers.h"
#include "clusterd/web/view_actions.h"

namespace clusterd::web {
namespace {

// The action or the page that does the work of a command of clusterctl.
struct Equivalent {
  std::string_view words;
  const char* path;       // "{}" stands for the name that follows the words
  const char* link = "";  // the text of a link to that page; empty for an action
};
constexpr Equivalent kEquivalents[] = {
    {"vm start", "/vms/{}/start"},
    {"vm stop", "/vms/{}/stop"},
    {"vm restart", "/vms/{}/restart"},
    {"vm migrate", "/vms/{}/migrate"},
    {"backup now", "/vms/{}/backup"},
    {"backup test", "/vms/{}/test-backup"},
    {"node drain", "/nodes/{}/drain"},
    {"node undrain", "/nodes/{}/undrain"},
    {"node confirm-dead", "/nodes/{}/confirm-dead"},
    {"site test", "/plans/{}/test"},
    {"explain vm VM", "/vms?problems=1", "List the VMs with a problem"},
    {"explain vm", "/vms/{}", "Open {}"},
    {"vm show", "/vms/{}", "Open {}"},
    {"history --vm", "/events?history_vm={}", "Show the events of {}"},
    {"history --node", "/events?history_node={}", "Show the events of {}"},
    {"failover list", "/events#failovers", "Show the failovers"},
    {"backup status", "/backups", "Show the backups"},
    {"mirror show", "/storage#mirror-{}", "Show {}"},
    {"site status", "/sites", "Show the sites"},
    {"site status", "/sites#plan-{}", "Show the plan {}"},
    {"task show", "/tasks#task-{}", "Show task {}"}};

// Returns the name in `command`, which is empty if the row has none, or nullopt for another
// command.
std::optional<std::string> match_command(const Equivalent& row, const std::string& command) {
  const std::string words = fmt::format("clusterctl {}", row.words);
  if (std::string_view(row.path).find("{}") == std::string_view::npos) {
    return command == words ? std::optional<std::string>("") : std::nullopt;
  }
  if (!command.starts_with(words + " ")) return std::nullopt;
  const std::string name = command.substr(words.size() + 1);
  const bool is_placeholder =
      std::ranges::all_of(name, [](char c) { return c >= 'A' && c <= 'Z'; });
  return is_name(name) && !is_placeholder ? std::optional(name) : std::nullopt;
}

void add_equivalent(Json& advice, const std::string& page, ActionChecks* checks) {
  advice.update({{"button", nullptr}, {"link", nullptr}, {"here", false}});
  for (const Equivalent& row : kEquivalents) {
    const auto name = match_command(row, text_at(advice, "command"));
    if (!name) continue;
    const std::string path = fmt::format(fmt::runtime(row.path), *name);
    if (*row.link != 0) {
      advice["link"] = {{"href", path}, {"text", fmt::format(fmt::runtime(row.link), *name)}};
      advice["here"] = path == page;
    } else if (checks != nullptr) {
      const ActionTarget target = action_at(path);
      const ActionChecks::Result& result = checks->check(target);
      if (result.is_possible()) advice["button"] = button_view(target, path, "", result);
    }
    return;
  }
}

bool is_possible_on_alarm(const Json& problem, const char* verb, Parameters body,
                          ActionChecks* checks) {
  if (checks == nullptr) return false;
  const auto target =
      find_action(fmt::format("{}/alarms/{}/{}", kApiRoot, problem.get<std::string>(), verb));
  return target && checks->check(*target, std::move(body)).is_possible();
}

}  // namespace

void link_advice(Json& view, const std::string& path, ActionChecks* checks) {
  if (!view.is_structured()) return;
  for (Json& part : view) link_advice(part, path, checks);
  if (const auto listed = view.find("acknowledged");
      listed != view.end() && listed->contains("rows")) {
    for (Json& row : listed->at("rows")) {
      row["revocable"] = is_possible_on_alarm(row.at("problem"), "unacknowledge", {}, checks);
    }
  }
  const auto advice = view.find("advice");
  if (advice == view.end() || !advice->contains("runbook")) return;
  add_equivalent(*advice, path, checks);
  if (advice->contains("fingerprint") &&
      !is_possible_on_alarm(advice->at("acknowledge"), "acknowledge",
                            acknowledgement_body(text_at(*advice, "fingerprint")), checks)) {
    advice->at("acknowledge") = nullptr;
  }
}

}  // namespace clusterd::web
