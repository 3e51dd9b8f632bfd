#include "clusterd/ctl/update/update_host.h"

#include <fmt/core.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <condition_variable>
#include <csignal>
#include <fstream>
#include <sstream>

#include "clusterd/base/text.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"

namespace clusterd::ctl::update {
namespace {

constexpr const char* kRecordFile = "/var/lib/clusterd/update/record";  // as in setup-host
constexpr std::array<std::string_view, 5> kPhaseNames{"pending", "started", "updated", "returning",
                                                      "done"};
constexpr Duration kLoginAllowance{20'000};
constexpr Duration kLeaseTimeout{180'000};  // exceeds the waits of setup-host for its two locks
constexpr Duration kLeaseRenewal{2000};
constexpr std::size_t kMaxLocalOutput = 64 * 1024 * 1024;

Result<UpdateRecord> parse_record(const std::string& text) {
  UpdateRecord record;
  if (text.empty()) return record;
  const Error unreadable{fmt::format("{} is damaged. Delete that file", kRecordFile)};
  try {
    const Json json = Json::parse(text);
    json.at("started_ms").get_to(record.request.started.ms);
    json.at("nodes").get_to(record.request.nodes);
    json.at("command").get_to(record.request.command);
    json.at("reboot").get_to(record.request.reboot);
    json.at("force").get_to(record.request.force);
    record.request.timeout = Duration(json.at("timeout_ms").get<std::int64_t>());
    json.at("node").get_to(record.node);
    const auto phase = std::ranges::find(kPhaseNames, field(json, "phase"));
    if (phase == kPhaseNames.end()) return unreadable;
    record.phase = static_cast<UpdatePhase>(phase - kPhaseNames.begin());
    json.at("keep_drained").get_to(record.keep_drained);
    json.at("vms").get_to(record.vms);
    json.at("faults").get_to(record.faults);
    json.at("boot_before_reboot").get_to(record.boot_before_reboot);
  } catch (const Json::exception&) {
    return unreadable;
  }
  return record;
}

Result<HostState> with_record(HostState state, const std::string& text) {
  auto record = parse_record(text);
  if (!record) return record.error();
  state.record = std::move(record).value();
  return state;
}

Result<HostState> read_own_state() {
  const auto record = read_file(kRecordFile);
  if (!record) return record.error();
  HostState state;
  if (!std::getline(std::ifstream("/proc/sys/kernel/random/boot_id"), state.boot)) {
    return Error{"cannot read the boot id"};
  }
  return with_record(state, record.value().value_or(""));
}

Result<SshResult> run_own_program(std::vector<std::string> command, Duration timeout) {
  command.front() = kOwnProgram;
  auto spawned = ChildProcess::spawn({.command = command, .discard_stderr = true});
  if (const auto* failed = std::get_if<NotSpawned>(&spawned)) return Error{failed->problem};
  SshResult result;
  const auto ended =
      std::get<ChildProcess>(spawned).wait(timeout, append_to(result.output, kMaxLocalOutput));
  if (!ended || ended->by_signal) return Error{"clusterctl has not returned a result"};
  result.status = ended->code;
  return result;
}

}  // namespace

std::string phase_name(UpdatePhase phase) {
  return std::string(kPhaseNames.at(static_cast<std::size_t>(phase)));
}

UpdateHost command_host(const UpdateHost& host) {
  return host.voter ? UpdateHost{host.voter->node.name, host.voter} : host;
}

Result<HostState> read_host_state(const UpdateHost& host, bool wait) {
  if (!host.ssh) return read_own_state();
  const auto output = setup::run_action(*host.ssh, {"update_state", wait ? "10" : "0"});
  if (!output) return output.error();
  HostState state;
  std::string record;
  std::istringstream lines(output.value());
  for (std::string line; std::getline(lines, line) && !line.empty();) {
    std::istringstream words(line);
    std::string key;
    words >> key;
    if (key == "boot") words >> state.boot;
    if (key == "needs-reboot") state.needs_reboot = true;
    if (key == "running") state.command_runs = true;
    if (key == "record") record = trimmed(line.substr(key.size()));
    std::int64_t started = 0;
    if (int status = 0; key == "exited" && words >> started >> status) {
      state.exit_status[started] = status;
    }
  }
  state.output.assign(std::istreambuf_iterator<char>(lines), {});
  if (state.boot.empty()) return Error{"cannot read the boot id"};
  return with_record(state, record);
}

Status save_record(const UpdateHost& host) {
  const UpdateRecord& record = host.record;
  const Json json{{"started_ms", record.request.started.ms},
                  {"nodes", record.request.nodes},
                  {"command", record.request.command},
                  {"reboot", record.request.reboot},
                  {"force", record.request.force},
                  {"timeout_ms", record.request.timeout.count()},
                  {"node", host.name},
                  {"phase", phase_name(record.phase)},
                  {"keep_drained", record.keep_drained},
                  {"vms", record.vms},
                  {"faults", record.faults},
                  {"boot_before_reboot", record.boot_before_reboot}};
  if (!host.ssh) return replace_file(kRecordFile, json.dump());
  return setup::run_step(*host.ssh, {"update_record"}, json.dump());
}

Result<Json> call_clusterctl(const UpdateHost& host, const std::vector<std::string>& arguments,
                             Duration timeout, bool migrates) {
  constexpr Duration kLongestMigrations = std::chrono::hours(7 * 24);
  std::vector<std::string> command{"clusterctl", "--json", "--quiet", "--timeout",
                                   std::to_string(timeout.count() / 1000)};
  command.insert(command.end(), arguments.begin(), arguments.end());
  timeout += migrates ? kLongestMigrations : kLoginAllowance;
  const auto ran = host.ssh ? run_over_ssh("root@" + host.ssh->destination, command, timeout)
                            : run_own_program(command, timeout);
  if (!ran) return ran.error();
  const std::string output = trimmed(ran.value().output);
  const Json last = Json::parse(output.substr(output.rfind('\n') + 1), nullptr, false);
  // `node drain` prints a forecast before its result, so that alone does not prove a success.
  const bool is_forecast = arguments.front() == "what-if";
  if (!last.is_object() || (!last.contains("result") && ran.value().status != 0 && !is_forecast)) {
    return Error{fmt::format("clusterctl has exited with status {}: {}", ran.value().status,
                             last_lines(ran.value().errors, 500))};
  }
  if (!last.contains("result") || field(last, "result") == "done") return last;
  std::string causes;
  for (const Json& cause : last.at("notices")) add_to_list(causes, field(cause, "message"), "; ");
  return Error{causes};
}

HostLeases::HostLeases()
    : renewer_([this](const std::stop_token& stop) {
        sigset_t broken_pipe;
        ::sigemptyset(&broken_pipe);
        ::sigaddset(&broken_pipe, SIGPIPE);
        ::pthread_sigmask(SIG_BLOCK, &broken_pipe, nullptr);
        std::condition_variable_any timer;
        std::unique_lock lock(mutex_);
        while (!timer.wait_for(lock, stop, kLeaseRenewal, [&] { return stop.stop_requested(); })) {
          // The write fails only after ssh has ended, which lost() reports.
          for (const auto& [name, session] : sessions_) {
            [[maybe_unused]] const ssize_t written = ::write(session.input.get(), ".\n", 2);
          }
        }
      }) {}

Status HostLeases::acquire(const UpdateHost& host) {
  const bool has_ended = lost().contains(host.name);
  {
    const std::scoped_lock lock(mutex_);
    if (has_ended) sessions_.erase(host.name);
    if (sessions_.contains(host.name)) return ok_status();
  }
  std::vector<std::string> action = host.ssh->script;
  action.emplace_back("lease");
  auto session =
      open_ssh_session("root@" + host.ssh->destination, action, kLeaseTimeout, "0\n", "leased\n");
  if (!session) return session.error();
  const std::scoped_lock lock(mutex_);
  sessions_.emplace(host.name, std::move(session).value());
  return ok_status();
}

std::set<std::string> HostLeases::lost() {
  const std::scoped_lock lock(mutex_);
  std::set<std::string> names;
  for (const auto& [name, session] : sessions_) {
    pollfd exited{session.ssh.exit_fd(), POLLIN, 0};
    if (::poll(&exited, 1, 0) > 0) names.insert(name);
  }
  return names;
}

}  // namespace clusterd::ctl::update
