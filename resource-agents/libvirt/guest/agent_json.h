// Reads the replies of a guest agent, which are untrusted.
#pragma once

#include <nlohmann/json.hpp>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <utility>
#include <variant>

#include "clusterd/base/result.h"
#include "resource-agents/libvirt/guest/guest_agent.h"

namespace clusterd::libvirt {

// Returns null unless `object` is an object with that member.
[[nodiscard]] inline const nlohmann::json& json_member(const nlohmann::json& object,
                                                       const char* name) {
  static const nlohmann::json kNull;
  return object.contains(name) ? object.at(name) : kNull;
}

// Sends a command without arguments, and returns its result. That is null if the agent lacks or
// blocks the command. Fails if the agent does not reply, or if the guest is frozen.
[[nodiscard]] inline Result<nlohmann::json> query_agent(const AgentCommand& send,
                                                        const char* command) {
  const auto reply = send(nlohmann::json{{"execute", command}}.dump());
  if (const auto* failure = std::get_if<AgentFailure>(&reply)) {
    if (failure->kind == AgentFailure::Kind::rejected) return nlohmann::json();
    return Error{failure->detail};
  }
  // A copy would recurse as deeply as the guest has nested its reply.
  auto parsed = nlohmann::json::parse(std::get<std::string>(reply), nullptr, false);
  return parsed.contains("return") ? std::move(parsed.at("return")) : nlohmann::json();
}

}  // namespace clusterd::libvirt
