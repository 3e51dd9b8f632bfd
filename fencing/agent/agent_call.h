// Prepares one call of a ClusterLabs fence agent: the program and its standard input. Secrets are
// read only here, immediately before the agent starts.
//
// The target option (`plug` or `port`) is passed only if the device declares it. Deriving it from
// the agent's metadata would override the defaults of agents such as fence_ipmilan.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/os/trusted_path.h"
#include "fencing/agent/wiped_text.h"

namespace clusterd::agent {

struct AgentCall {
  std::string program;             // absolute path
  WipedText input;                 // key=value lines
  std::vector<WipedText> secrets;  // values to redact from the agent's output
};

// Builds the call for `action` on the device of `node`. `search_path` has the format of PATH. Fails
// if the agent, an option or a secret file is invalid; the error contains no secret.
[[nodiscard]] Result<AgentCall> prepare_call(const FenceDevice& device, std::string_view action,
                                             const std::string& node,
                                             const std::string& search_path);

// Returns `given`, or PATH if it is empty, followed by the directories in which Debian installs
// fence agents and their tools.
[[nodiscard]] std::string agent_search_path(const std::string& given);

// Returns the path of the agent. Only a plain name that starts with fence_ is accepted, so that a
// declaration cannot run another program as root. Fails if the agent is not installed, or if
// another user could modify every program of that name.
[[nodiscard]] Result<std::string> find_agent(const std::string& name,
                                             const std::string& search_path);

// Examines the device's agent, its secret files and the programs that its options name
// (password_script, ipmitool_path and the like). Returns the first one that a user other than root
// and `user` could replace, or nullopt. prepare_call() fails for such a device.
[[nodiscard]] std::optional<UntrustedPath> check_device_files(const FenceDevice& device,
                                                              const std::string& search_path,
                                                              uid_t user);

// Returns the contents of a secret file without the final newline. Fails unless it is a regular
// file that is owned by root and inaccessible to group and others.
[[nodiscard]] Result<WipedText> read_secret(const std::string& path);

}  // namespace clusterd::agent
