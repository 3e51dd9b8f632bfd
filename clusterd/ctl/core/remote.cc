#include "clusterd/ctl/core/remote.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <iostream>
#include <sstream>
#include <thread>

#include "clusterd/adapters/control/protocol.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/core/ssh.h"
#include "clusterd/model/api/permission.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/scripting.h"
#include "clusterd/os/file.h"
#include "fencing/agent/agent_metadata.h"

namespace clusterd::ctl {
namespace {

constexpr const char* kRelayCall = "--ssh-request";  // followed by RUN_DIR and MILLISECONDS
constexpr const char* kFollowCall = "--ssh-follow";  // the same, but progress restarts the timeout
constexpr const char* kMetadataCall = "--ssh-metadata";  // followed by AGENT
constexpr const char* kJoinCall = "--ssh-join";          // followed by the path of a socket
constexpr const char* kProbeCall = "--ssh-probe";
constexpr Duration kSshAllowance{20'000};  // for the login, in addition to the remote work
// The host enforces the timeout of a followed request, and ssh detects a lost connection.
constexpr Duration kLongestFollow = std::chrono::hours(24);
constexpr int kShellCommandNotFound = 127;

// Returns whether the user has given the command's option `name`, which takes a path.
bool is_path_given(const Command& command, const std::string& name) {
  const auto option = std::ranges::find(command.arguments, name, &Argument::name);
  return option != command.arguments.end() && !std::get<std::string*>(option->target)->empty();
}

// Returns whether the command runs on this host. `health` does, to report a failure of ssh in the
// form of a plugin. None of these commands may inspect the host on which it runs.
bool runs_on_this_host(const Command& command, const std::string& path) {
  static const std::set<std::string> kLocal{
      "config export", "discover",      "edit",
      "health",        "help",          "import pacemaker",
      "site join",     "site pair",     "site replace-certificates",
      "token create",  "user create",   "vm create",
      "vm clone",      "vm diagnostics"};
  // The viewer and the keys for the other nodes are here.
  for (const char* name : {"--graphical", "--all-nodes"}) {
    const auto flag = std::ranges::find(command.arguments, name, &Argument::name);
    if (flag != command.arguments.end()) return *std::get<bool*>(flag->target);
  }
  // An update reboots options.host too, and reaches all nodes by itself.
  if (path == "cluster update") return true;
  // It needs this host's keys for the other nodes, and collects options.host over ssh too.
  if (path == "support-bundle") return true;
  return kLocal.contains(path) || (path == "site test" && is_path_given(command, "--report")) ||
         std::ranges::count(command.arguments, "-f,--file", &Argument::name) != 0;
}

Notice remote_failure(const Options& options, const SshResult& result) {
  return notice::remote_program_failed(options.host, last_lines(result.errors, 500));
}

// Reads one message of the control protocol. Returns nullopt if it is invalid or incomplete.
std::optional<std::string> read_relayed_message(std::istream& stream) {
  control::MessageReader reader(control::kMaxBody);
  while (true) {
    std::string bytes(reader.missing(), '\0');
    if (!stream.read(bytes.data(), std::ssize(bytes))) return std::nullopt;
    auto progress = reader.append(bytes);
    if (auto* message = std::get_if<control::MessageReader::Complete>(&progress)) {
      return std::move(message->body);
    }
    if (std::holds_alternative<control::FramingError>(progress)) return std::nullopt;
  }
}

// Runs ssh with this process's output, and returns its exit status. ChildProcess would detach it
// from the terminal. Without `with_input`, ssh must not consume the input of a calling script.
// A `socket` replaces both the input and the output.
Result<int> run_attached_ssh(std::vector<std::string> line, bool with_input, int socket = -1) {
  std::vector<char*> words;
  for (std::string& word : line) words.push_back(word.data());
  words.push_back(nullptr);
  const pid_t child = ::fork();
  if (child == 0) {
    ::prctl(PR_SET_PDEATHSIG, SIGTERM);
    if (socket >= 0 && (::dup2(socket, STDIN_FILENO) < 0 || ::dup2(socket, STDOUT_FILENO) < 0)) {
      ::_exit(kSshFailed);
    }
    if (with_input || ::dup2(::open("/dev/null", O_RDONLY), STDIN_FILENO) == STDIN_FILENO) {
      ::execvp(words.front(), words.data());
    }
    ::_exit(kSshFailed);
  }
  int status = 0;
  if (child < 0 || ::waitpid(child, &status, 0) < 0) return Error{std::strerror(errno)};
  if (!WIFEXITED(status) || WEXITSTATUS(status) == kSshFailed) return Error{"ssh has failed"};
  return WEXITSTATUS(status);
}

Status join_local_socket(const std::string& path, int input, int output) {
  const auto address = control::socket_address(path);
  if (!address) return address.error();
  const Descriptor socket(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  const int fd = socket.get();
  const auto* name = reinterpret_cast<const sockaddr*>(&address.value());
  if (::connect(fd, name, sizeof(sockaddr_un)) != 0) return system_error(path, errno);
  std::signal(SIGPIPE, SIG_IGN);
  // The shutdown ends the other direction too.
  const auto copy = [fd](int from, int to) {
    std::array<char, 64 * 1024> buffer;
    pollfd events[] = {{from, POLLIN, 0}, {fd, 0, 0}};
    while (::poll(events, 2, -1) > 0 && events[0].revents != 0) {
      const ssize_t got = ::read(from, buffer.data(), buffer.size());
      if (got <= 0 || ::write(to, buffer.data(), static_cast<std::size_t>(got)) != got) break;
    }
    ::shutdown(fd, SHUT_RDWR);
  };
  const std::jthread sender(copy, input, fd);
  copy(fd, output);
  return ok_status();
}

int serve_relayed_request(const std::string& run_dir, const std::string& milliseconds,
                          bool follow) {
  const Options options{.run_dir = run_dir,
                        .timeout = Duration(std::strtoll(milliseconds.c_str(), nullptr, 10)),
                        .quiet = true};
  const auto body = read_relayed_message(std::cin);
  const auto request = body ? control::decode_request(*body) : std::nullopt;
  if (!request) {
    print_error("the request is too large, or is from another version");
    return exit_code(ReplyCode::usage);
  }
  const auto ignore_progress = [](const ControlReply&) {};
  print_text(control::encode(follow ? send_request(options, *request, ignore_progress)
                                    : send_request(options, *request)));
  return 0;
}

}  // namespace

Options options_for_node(Options options, const std::string& node) {
  const std::size_t user_end = options.host.rfind('@');
  options.host = (user_end == std::string::npos ? "" : options.host.substr(0, user_end + 1)) + node;
  return options;
}

std::optional<ControlReply> check_host_reachable(const Options& options) {
  if (options.host.empty()) return std::nullopt;
  const auto unavailable = [](const Notice& cause) {
    return ControlReply{ReplyCode::unavailable, {cause}};
  };
  const auto probe = run_over_ssh(options.host, {"clusterctl", kProbeCall}, kSshAllowance);
  if (!probe) return unavailable(notice::ctl_connection_failed(probe.error().message));
  if (probe.value().status != 0) return unavailable(remote_failure(options, probe.value()));
  if (!probe.value().output.empty()) return unavailable(notice::remote_shell_prints(options.host));
  return std::nullopt;
}

int run_against_host(const Options& options, const Command& command, const std::string& path,
                     std::vector<std::string> arguments) {
  if (runs_on_this_host(command, path)) return command.run(options);
  // The extraction needs the host's access to the repository, so it cannot run here.
  if (path == "backup files" && is_path_given(command, "--to")) {
    return finish(options, {ReplyCode::usage, {notice::remote_extraction_rejected(options.host)}});
  }
  // A remote terminal merges standard error into the output, so scripts never get one.
  const bool interactive = options.terminal && !options.json && ::isatty(STDIN_FILENO) == 1;
  arguments.insert(arguments.begin(), {"clusterctl", kOnHostOption});
  if (const char* plain = std::getenv("NO_COLOR")) {
    arguments.insert(arguments.begin(), {"env", std::string("NO_COLOR=") + plain});
  }
  const auto line = ssh_command_line(options.host, arguments, interactive);
  if (!line)
    return finish(options, {ReplyCode::usage, {notice::ctl_usage_invalid(line.error().message)}});

  // ssh has one exit status for a failed login and for a connection that is lost later.
  if (const auto failed = check_host_reachable(options)) return finish(options, *failed);
  if (path == "drill" && is_path_given(command, "--report")) {
    print_error(render(notice::remote_path_on_host("--report", options.host)));
  }
  // Without a remote terminal, a secret that is typed here would be echoed.
  const bool pipes_secret = (path == "cluster set-secret" || path == "backup replace-password") &&
                            ::isatty(STDIN_FILENO) != 1;
  const Result<int> status = run_attached_ssh(line.value(), interactive || pipes_secret);
  if (status) return status.value();
  return finish(options,
                {ReplyCode::unknown, {notice::ctl_connection_lost(status.error().message)}});
}

ControlReply relay_request(const Options& options, const ControlRequest& request, bool follow) {
  const bool is_change = classify(request).kind == RequestKind::change;
  const auto lost = [&](const std::string& cause) {
    return is_change ? ControlReply{ReplyCode::unknown, {notice::ctl_connection_lost(cause)}}
                     : ControlReply{ReplyCode::unavailable, {notice::ctl_connection_failed(cause)}};
  };
  const auto ran = run_over_ssh(options.host,
                                {"clusterctl", follow ? kFollowCall : kRelayCall, options.run_dir,
                                 std::to_string(options.timeout.count())},
                                (follow ? kLongestFollow : options.timeout) + kSshAllowance,
                                control::encode(request));
  if (!ran) return lost(ran.error().message);
  const SshResult& result = ran.value();
  if (result.status == kShellCommandNotFound || result.status == exit_code(ReplyCode::usage)) {
    return {ReplyCode::unavailable, {remote_failure(options, result)}};
  }
  if (result.status != 0) return lost(render(remote_failure(options, result)));
  std::istringstream output(result.output);
  const auto body = read_relayed_message(output);
  if (!body) return lost(render(notice::remote_shell_prints(options.host)));
  const auto reply = control::decode_reply(*body);
  return reply ? *reply : lost(render(notice::ctl_reply_unreadable()));
}

Result<std::string> cluster_agent_metadata(const Options& options, const std::string& agent) {
  if (options.host.empty()) return agent::agent_metadata(agent);
  const auto ran =
      run_over_ssh(options.host, {"clusterctl", kMetadataCall, agent}, 2 * kSshAllowance);
  if (!ran) return ran.error();
  if (ran.value().status == 0) return ran.value().output;
  return Error{last_lines(ran.value().errors, 500)}.in(options.host);
}

Status join_socket(const Options& options, const std::string& path, int connection) {
  if (options.host.empty()) return join_local_socket(path, connection, connection);
  const auto line = ssh_command_line(options.host, {"clusterctl", kJoinCall, path});
  if (!line) return line.error();
  const Result<int> status = run_attached_ssh(line.value(), true, connection);
  if (!status) return status.error();
  if (status.value() != 0) return Error{"clusterctl has failed on " + options.host};
  return ok_status();
}

std::optional<int> serve_remote_call(const std::vector<std::string>& arguments) {
  const auto is_call = [&](const char* name, std::size_t size) {
    return arguments.size() == size && arguments.front() == name;
  };
  if (is_call(kProbeCall, 1)) return 0;
  if (is_call(kRelayCall, 3)) return serve_relayed_request(arguments[1], arguments[2], false);
  if (is_call(kFollowCall, 3)) return serve_relayed_request(arguments[1], arguments[2], true);
  if (is_call(kJoinCall, 2)) {
    const Status joined = join_local_socket(arguments[1], STDIN_FILENO, STDOUT_FILENO);
    if (!joined) print_error(joined.error().message);
    return exit_code(joined ? ReplyCode::done : ReplyCode::unavailable);
  }
  if (!is_call(kMetadataCall, 2)) return std::nullopt;
  const auto metadata = agent::agent_metadata(arguments[1]);
  metadata ? print_text(metadata.value()) : print_error(metadata.error().message);
  return exit_code(metadata ? ReplyCode::done : ReplyCode::rejected);
}

}  // namespace clusterd::ctl
