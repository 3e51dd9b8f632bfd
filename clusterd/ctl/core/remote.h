// `clusterctl --host` (docs/design/interfaces.md#remote-commands). A command normally runs on the
// host as a whole. A command that uses the user's files runs here instead, and each of its requests
// is relayed over ssh.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

// The hidden option with which the clusterctl on the host ignores the --host in its arguments.
inline constexpr const char* kOnHostOption = "--ssh-command";

// Returns `options` for reaching `node` over ssh, as the user that options.host names, if any.
[[nodiscard]] Options options_for_node(Options options, const std::string& node);

// Returns ReplyCode::unavailable if options.host is set and clusterctl cannot be run there.
[[nodiscard]] std::optional<ControlReply> check_host_reachable(const Options& options);

// Runs `command` against options.host and returns the exit code. `path` is its full name, such as
// "vm start", and `arguments` is the command line without the program. If ssh fails, the result is
// ReplyCode::unavailable before the command has begun, and ReplyCode::unknown afterwards.
[[nodiscard]] int run_against_host(const Options& options, const Command& command,
                                   const std::string& path, std::vector<std::string> arguments);

// Sends the request to the daemon on options.host, and returns its final reply. With `follow`,
// each progress reply restarts the timeout. Fails in the same way as send_request().
[[nodiscard]] ControlReply relay_request(const Options& options, const ControlRequest& request,
                                         bool follow);

// Calls agent_metadata() on options.host, or on this host if that is empty. Also fails if ssh does.
[[nodiscard]] Result<std::string> cluster_agent_metadata(const Options& options,
                                                         const std::string& agent);

// Copies between the socket `connection` and the Unix socket `path` until either is closed. The
// path is on options.host, or on this host if that is empty. Fails if it cannot connect, or if ssh
// fails.
[[nodiscard]] Status join_socket(const Options& options, const std::string& path, int connection);

// Serves the functions above on the host. Returns the exit code, or nullopt if `arguments` is
// an ordinary command line.
[[nodiscard]] std::optional<int> serve_remote_call(const std::vector<std::string>& arguments);

}  // namespace clusterd::ctl
