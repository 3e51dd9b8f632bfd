// The actions of the HTTP API and the page. Each one maps a POST request to a command that
// clusterctl also sends. No other command, and thus no configuration change, is possible over HTTP.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "clusterd/web/api.h"

namespace clusterd::web {

inline constexpr std::string_view kApiRoot = "/api/v1";
inline constexpr const char* kConsoleSocketPath = "/api/v1/console";

// What the page shows before it asks for a confirmation. With `none`, it does not ask.
// With `screen`, the page of the console sends the action, and receives a ticket. With `yaml`, the
// page of the VM sends it, and shows the result.
enum class Preview {
  none,
  vm,
  power_off,
  targets,
  drain,
  death,
  failover,
  task,
  screen,
  yaml,
  new_snapshot,
  revert,
  delete_snapshot,
  restore,
  alarm
};

struct Action {
  Route route;  // its parameters are the keys of the body
  const char* title;
  const char* effect;  // for the page and the OpenAPI description
  Preview preview = Preview::none;
  std::optional<TaskKind> task{};  // set if the reply to the command may omit its task
  bool immediate = false;  // it is complete when the cluster has recorded it, and has no task
};

[[nodiscard]] const std::vector<Action>& actions();

struct ActionTarget {
  const Action* action;
  std::string subject;  // the VM, node, plan or task, which need not exist
};
// Returns the action at a path such as "/api/v1/vms/web1/start", or nullopt.
[[nodiscard]] std::optional<ActionTarget> find_action(const std::string& path);

// Returns the members of a JSON object, or nullopt unless all are strings without control
// characters. An empty body has no members.
[[nodiscard]] std::optional<Parameters> parse_body(std::string_view body);

// Returns the command, or why the body is invalid or lacks a confirmation. It checks no permission.
// A RestoreRequest still lacks its disks (VmData::plan_restore).
[[nodiscard]] std::variant<ControlRequest, Notice> action_request(const ActionTarget& target,
                                                                  std::string_view body);

// Returns the lowest role that may use the action.
[[nodiscard]] Role role_for(const Action& action);

}  // namespace clusterd::web
