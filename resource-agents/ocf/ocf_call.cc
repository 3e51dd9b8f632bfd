#include "resource-agents/ocf/ocf_call.h"

#include <fmt/format.h>
#include <unistd.h>

#include "clusterd/model/config/resources.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/trusted_path.h"
#include "fencing/agent/agent_call.h"
#include "fencing/agent/redact.h"

namespace clusterd::ocf {
namespace {

constexpr std::string_view kExitReason = "ocf-exit-reason:";

AgentResult result_of(const ChildProcess::Ended& ended) {
  if (ended.by_signal) return AgentResult::failed;
  switch (ended.code) {
    case 0:    // OCF_SUCCESS
    case 190:  // OCF_DEGRADED: active, but more likely to fail
      return AgentResult::success;
    case 7:  // OCF_NOT_RUNNING
      return AgentResult::not_running;
    case 2:  // OCF_ERR_ARGS
    case 5:  // OCF_ERR_INSTALLED
    case 6:  // OCF_ERR_CONFIGURED
      return AgentResult::unusable;
    default:
      return AgentResult::failed;
  }
}

// Returns the agent's last exit reason, or else its last line.
std::string explanation(std::string output) {
  output.erase(output.find_last_not_of('\n') + 1);
  const std::size_t reason = output.rfind(kExitReason);
  const std::size_t begin =
      reason != output.npos ? reason + kExitReason.size() : output.rfind('\n') + 1;
  const std::string line = output.substr(begin, output.find('\n', begin) - begin);
  return line.empty() ? line : ": " + line;
}

// Secrets are passed in the environment, because the API has no other way.
Result<std::vector<std::string>> environment_of(const OcfRequest& request, const OcfAgent& agent,
                                                std::vector<agent::WipedText>& secrets) {
  const RunResourceAgent& action = request.action;
  // Agents recognize a probe by its interval of zero.
  const Duration interval =
      action.action == ResourceAction::monitor ? action.declaration.monitor_interval : Duration(0);
  std::vector<std::string> environment{
      "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
      "LC_ALL=C",
      "OCF_ROOT=" + request.root,
      "OCF_RA_VERSION_MAJOR=1",
      "OCF_RA_VERSION_MINOR=1",
      "OCF_RESOURCE_INSTANCE=" + action.resource,
      "OCF_RESOURCE_PROVIDER=" + agent.provider,
      "OCF_RESOURCE_TYPE=" + agent.type,
      fmt::format("OCF_EXIT_REASON_PREFIX={}", kExitReason),
      fmt::format("OCF_RESKEY_CRM_meta_timeout={}", action.timeout().count()),
      fmt::format("OCF_RESKEY_CRM_meta_interval={}", interval.count())};
  for (const auto& [name, value] : action.declaration.parameters) {
    environment.push_back("OCF_RESKEY_" + name + "=" + value);
  }
  for (const auto& [name, path] : action.declaration.secrets) {
    if (const auto untrusted = check_path(path, ::geteuid())) return Error{untrusted->message()};
    auto secret = agent::read_secret(path);
    if (!secret) return secret.error().in(name);
    secrets.push_back(std::move(secret).value());
    environment.push_back(fmt::format("OCF_RESKEY_{}={}", name, secrets.back().view()));
  }
  return environment;
}

}  // namespace

OcfOutcome call_ocf_agent(const OcfRequest& request) {
  const RunResourceAgent& action = request.action;
  const std::string verb(
      yaml_value(action.action == ResourceAction::probe ? ResourceAction::monitor : action.action));
  const auto ended_as = [&](AgentResult result, std::string detail, bool killed = false) {
    return OcfOutcome{{action.resource, result, std::move(detail)}, killed};
  };
  const auto agent = parse_ocf_agent(action.declaration.agent);
  if (!agent || ::access(agent->path(request.root).c_str(), X_OK) != 0) {
    return ended_as(AgentResult::unusable,
                    "the agent " + action.declaration.agent + " is not installed");
  }
  std::vector<agent::WipedText> secrets;
  auto environment = environment_of(request, *agent, secrets);
  if (!environment) return ended_as(AgentResult::unusable, environment.error().message);
  auto spawned = ChildProcess::spawn({.command = {agent->path(request.root), verb},
                                      .environment = std::move(environment).value(),
                                      .leaves_daemons = true});
  if (const auto* problem = std::get_if<NotSpawned>(&spawned)) {
    return ended_as(problem->untrusted ? AgentResult::unusable : AgentResult::failed,
                    problem->problem);
  }
  agent::OutputTail output;
  const auto ended = std::get<ChildProcess>(spawned).wait(
      action.timeout(), [&](std::string_view bytes) { output.append(bytes); });
  const std::string reason = explanation(output.shown(secrets));
  if (!ended) {
    return ended_as(
        AgentResult::failed,
        fmt::format("{} timed out after {} ms{}", verb, action.timeout().count(), reason), true);
  }
  const AgentResult result = result_of(*ended);
  if (result == AgentResult::success) return ended_as(result, "");
  if (result == AgentResult::not_running) return ended_as(result, "it is not active" + reason);
  return ended_as(result,
                  fmt::format("{} ended with {} {}{}", verb, ended->by_signal ? "signal" : "status",
                              ended->code, reason),
                  ended->by_signal);
}

}  // namespace clusterd::ocf
