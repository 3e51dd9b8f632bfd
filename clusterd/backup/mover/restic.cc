#include "clusterd/backup/mover/restic.h"

#include <fmt/core.h>
#include <signal.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <regex>
#include <sstream>

#include "clusterd/backup/mover/context.h"
#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/os/helper/sandbox.h"
#include "clusterd/os/helper/supervise.h"
#include "clusterd/os/memory_file.h"
#include "fencing/agent/agent_call.h"

namespace clusterd::mover {
namespace {

constexpr const char* kSystemPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
constexpr Duration kResticPoll{100};
constexpr Duration kInterruptTimeout{3000};
constexpr std::size_t kMaxResticOutput = 512U << 20;
constexpr std::size_t kMaxResticMessages = 64U << 10;
constexpr std::size_t kMaxFailureDetail = 340;

struct ErrorPattern {
  std::string_view text;  // in lower case
  FailureCode code;
};
// The first match decides, because restic adds general advice to a specific cause. For example, it
// asks whether there is a repository after it has failed to connect.
constexpr ErrorPattern kErrorPatterns[] = {
    {"wrong password", FailureCode::wrong_password},
    {"no space left", FailureCode::repository_full},
    {"quota exceeded", FailureCode::repository_full},
    {"quotaexceeded", FailureCode::repository_full},
    {"insufficient storage", FailureCode::repository_full},
    {"already locked", FailureCode::repository_locked},
    {"invalid id", FailureCode::point_missing},
    {"unable to start the sftp session", FailureCode::repository_unreachable},
    {"ssh command exited", FailureCode::repository_unreachable},
    {"connection lost", FailureCode::repository_unreachable},
    {"connection re", FailureCode::repository_unreachable},  // refused, reset
    {"dial tcp", FailureCode::repository_unreachable},
    {"i/o timeout", FailureCode::repository_unreachable},
    {"x509:", FailureCode::repository_unreachable},
    {"401 unauthorized", FailureCode::repository_unreachable},
    {"403 forbidden", FailureCode::repository_unreachable},
    {"access denied", FailureCode::repository_unreachable},
    {"accessdenied", FailureCode::repository_unreachable},
    {"invalidaccesskeyid", FailureCode::repository_unreachable},
    {"signaturedoesnotmatch", FailureCode::repository_unreachable},
    {"access key id", FailureCode::repository_unreachable},
    {"request signature", FailureCode::repository_unreachable},
    {"unexpected http response", FailureCode::repository_unreachable},
    {"permission denied", FailureCode::repository_unreachable},
    {"read-only file system", FailureCode::repository_unreachable},
    {"file handle", FailureCode::repository_unreachable},  // stale, on NFS
    {"input/output error", FailureCode::repository_unreachable},
    {"is there a repository", FailureCode::repository_missing},
    {"contains errors", FailureCode::repository_damaged},
    {"verification failed", FailureCode::repository_damaged},
    {"invalid data returned", FailureCode::repository_damaged},
    {"does not match", FailureCode::repository_damaged},
    {"not found in", FailureCode::repository_damaged},  // the index, the repository
    {"damaged", FailureCode::repository_damaged},
    {"is not complete", FailureCode::repository_damaged},
    {"packs from index missing", FailureCode::repository_damaged},
    // Where restic 0.14 reports an invalid id, 0.18 fails to load the snapshot (`dump`, and the
    // parent of `backup --json`). The warning about a skipped snapshot must match neither text.
    {"failed to find snapshot", FailureCode::point_missing},
    {R"("message":"failed to load snapshot)", FailureCode::point_missing},
    {"load(<", FailureCode::repository_damaged},
    // With --json, restic reports no more about an unreadable folder of the parent snapshot. A
    // failed read of a disk is detected before its messages are examined.
    {"source file could not be read", FailureCode::repository_damaged},
};

const ErrorPattern* first_pattern(std::string_view messages) {
  const std::string text = lower_ascii(messages);
  for (const ErrorPattern& pattern : kErrorPatterns) {
    if (text.find(pattern.text) != std::string::npos) return &pattern;
  }
  return nullptr;
}

std::string_view summary_of(FailureCode code) {
  static const std::map<FailureCode, std::string_view> kSummaries = {
      {FailureCode::wrong_password, "the password does not open the repository"},
      {FailureCode::repository_missing,
       "the location has no repository; mount its file system, or create a new repository with "
       "\"clusterctl backup init\""},
      {FailureCode::repository_unreachable, "the repository cannot be accessed"},
      {FailureCode::repository_full, "the repository has no space left"},
      {FailureCode::repository_locked,
       "another restic has locked the repository; if it has died, its lock expires in 30 minutes"},
      {FailureCode::repository_damaged, "the repository is damaged"},
      {FailureCode::repository_stalled, "the repository does not respond"}};
  const auto found = kSummaries.find(code);
  return found == kSummaries.end() ? "restic has failed" : found->second;
}

std::string system_program(const std::string& name) {
  if (name.find('/') != std::string::npos) return name;
  std::istringstream directories(kSystemPath);
  for (std::string directory; std::getline(directories, directory, ':');) {
    if (::access((directory + "/" + name).c_str(), X_OK) == 0) return directory + "/" + name;
  }
  return "";
}

// restic 0.14 reads the password of a REST server only from the location. This also lets the two
// repositories of a copy have different ones.
std::optional<Failure> insert_password(std::string& location, std::string_view password) {
  constexpr std::string_view kScheme = "rest:https://";
  const std::size_t at = location.rfind('@', location.find('/', kScheme.size()));
  if (!location.starts_with(kScheme) || at == std::string::npos) {
    return Failure{FailureCode::internal, fmt::format("{} needs a location such as {}user@host/",
                                                      kRestPasswordSecret, kScheme)};
  }
  std::string escaped = ":";
  for (const char c : password) escaped += fmt::format("%{:02X}", static_cast<unsigned char>(c));
  location.insert(at, escaped);
  return std::nullopt;
}

}  // namespace

Outcome<ChildProcess> spawn_bound(SpawnRequest request) {
  const std::string name = request.command.at(0);
  request.command.front() = system_program(name);
  if (request.command.front().empty()) {
    return Failure{FailureCode::internal, name + " is not installed on this host"};
  }
  helper::Sandbox sandbox = helper::mounting_sandbox();
  sandbox.keeps_priority = true;  // that of the mover
  auto launched = helper::launch(sandbox, std::move(request));
  if (launched) return std::move(launched).value();
  return Failure{FailureCode::internal,
                 fmt::format("cannot run {}: {}", name, launched.error().message)};
}

Outcome<Restic> Restic::open(const Repository& repository, const Repository* source) {
  Restic restic;
  restic.repository_ = repository;
  restic.environment_ = {std::string("PATH=") + kSystemPath,
                         "HOME=/root",
                         "LC_ALL=C",
                         "TZ=UTC",
                         "RESTIC_PROGRESS_FPS=1",
                         "RESTIC_PASSWORD_FILE=" + repository.password_file};
  restic.flags_ = {"--cache-dir=" + repository.cache_dir + "/restic"};
  std::uint64_t bandwidth = repository.bandwidth;
  if (auto failure = restic.add_access(repository, restic.secret_location_)) return *failure;
  // A location may contain a password, so it is not an argument.
  restic.environment_.push_back("RESTIC_REPOSITORY=" + restic.secret_location_);
  if (source != nullptr) {
    std::string from;
    if (auto failure = restic.add_access(*source, from)) return *failure;
    restic.environment_.push_back("RESTIC_FROM_REPOSITORY=" + from);
    restic.environment_.push_back("RESTIC_FROM_PASSWORD_FILE=" + source->password_file);
    if (bandwidth == 0 || (source->bandwidth != 0 && source->bandwidth < bandwidth)) {
      bandwidth = source->bandwidth;
    }
  }
  if (bandwidth != 0) {
    const std::uint64_t kibibytes = std::max<std::uint64_t>(1, bandwidth / 1024);
    restic.flags_.push_back(fmt::format("--limit-upload={}", kibibytes));
    restic.flags_.push_back(fmt::format("--limit-download={}", kibibytes));
  }
  return restic;
}

Restic Restic::with_cache(const std::string& directory) const {
  Restic copy = *this;
  copy.flags_.front() = directory.empty() ? "--no-cache" : "--cache-dir=" + directory;
  return copy;
}

std::optional<Failure> Restic::add_access(const Repository& repository, std::string& location) {
  location = repository.location;
  // restic has only one environment and one set of options for both repositories of a copy.
  const auto add = [](std::vector<std::string>& list, const std::string& key,
                      std::string_view value) -> std::optional<Failure> {
    const std::string entry = fmt::format("{}={}", key, value);
    for (const std::string& other : list) {
      if (other == entry) return std::nullopt;
      if (!other.starts_with(key + "=")) continue;
      return Failure{FailureCode::internal,
                     fmt::format("restic cannot use two different values of {}", key)};
    }
    list.push_back(entry);
    return std::nullopt;
  };
  if (const auto password = agent::read_secret(repository.password_file); !password) {
    return Failure{FailureCode::secret_unreadable, password.error().message};
  }
  for (const auto& [variable, path] : repository.secret_files) {
    const auto secret = agent::read_secret(path);
    if (!secret) return Failure{FailureCode::secret_unreadable, secret.error().message};
    secrets_.emplace_back(secret.value().view());
    auto failure = variable == kRestPasswordSecret
                       ? insert_password(location, secret.value().view())
                       : add(environment_, variable, secret.value().view());
    if (failure) return failure;
  }
  for (const auto& [key, value] : repository.options) {
    if (auto failure = add(flags_, "--option=" + key, value)) return failure;
  }
  if (!repository.ca_file.empty()) flags_.push_back("--cacert=" + repository.ca_file);
  return std::nullopt;
}

SpawnRequest Restic::command(const std::vector<std::string>& arguments) const {
  SpawnRequest request{.command = {"restic"}, .environment = environment_};
  request.command.insert(request.command.end(), flags_.begin(), flags_.end());
  request.command.insert(request.command.end(), arguments.begin(), arguments.end());
  return request;
}

Outcome<ChildProcess> Restic::start(const std::vector<std::string>& arguments) const {
  return spawn_bound(command(arguments));
}

Outcome<std::string> Restic::run(const ResticCall& call) const {
  Outcome<std::string> outcome = run_once(call);
  const auto* failed = std::get_if<Failure>(&outcome);
  if (failed == nullptr || failed->code != FailureCode::repository_locked) return outcome;
  if (auto failure = remove_stale_locks()) return *failure;
  return run_once(call);
}

Outcome<std::string> Restic::run_once(const ResticCall& call) const {
  const Failure cancellation{FailureCode::cancelled, "the job was cancelled"};
  if (cancelled()) return cancellation;
  const Descriptor errors{::memfd_create("restic-errors", MFD_CLOEXEC)};
  if (!errors) return Failure{FailureCode::internal, "cannot run restic: out of memory"};
  SpawnRequest request = command(call.arguments);
  request.input = call.input;
  request.error_fd = errors.get();
  request.directory = call.directory;
  auto spawned = spawn_bound(std::move(request));
  if (auto* failed = std::get_if<Failure>(&spawned)) return *failed;
  ChildProcess& process = std::get<ChildProcess>(spawned);
  if (process.exit_fd() < 0) return Failure{FailureCode::internal, "cannot watch restic"};

  std::string output;
  std::uint64_t printed = 0;
  const auto take = [&](std::string_view bytes) {
    printed += bytes.size();
    output.append(bytes.substr(0, kMaxResticOutput - output.size()));
    for (std::size_t end = 0; call.on_line && (end = output.find('\n')) != std::string::npos;) {
      call.on_line(std::string_view(output).substr(0, end));
      output.erase(0, end + 1);
    }
  };
  const Duration timeout(repository_.stall_timeout_ms);
  // restic 0.14 fails at once if it cannot reach the repository, but 0.18 retries for minutes.
  const char* unwanted_retry = call.may_retry ? "Stat(<config/>) returned error" : "retrying";
  helper::StallDetector detector(process.pid(), timeout);
  std::optional<ChildProcess::Ended> ended;
  while (!(ended = process.wait(kResticPoll, take))) {
    std::optional<Failure> stop;
    if (cancelled()) stop = cancellation;
    if (!stop && call.supervise) stop = call.supervise();
    if (!stop &&
        end_of_file(errors, kMaxResticMessages).find(unwanted_retry) != std::string::npos) {
      stop = failure_from(end_of_file(errors, kMaxResticMessages));
    }
    if (!stop && detector.has_stalled(printed)) {
      // restic retries failed requests with long pauses, and has then printed the cause.
      const std::string messages = end_of_file(errors, kMaxResticMessages);
      stop = first_pattern(messages) != nullptr
                 ? failure_from(messages)
                 : failure(FailureCode::repository_stalled,
                           "restic has made no progress for " + format_duration(timeout));
    }
    if (!stop) continue;
    // After SIGINT restic removes its lock. The destructor kills it if that takes too long.
    process.send_signal(SIGINT);
    (void)process.wait(kInterruptTimeout, take);
    return *stop;
  }
  process.read_output(take);
  if (ended->by_signal) {
    return Failure{FailureCode::died, fmt::format("restic was ended by signal {}", ended->code)};
  }
  if (ended->code != 0) return failure_from(end_of_file(errors, kMaxResticMessages));
  if (call.warnings != nullptr) *call.warnings = end_of_file(errors, kMaxResticMessages);
  return output;
}

Failure Restic::failure_from(std::string_view messages) const {
  const ErrorPattern* pattern = first_pattern(messages);
  std::string first;  // the first line is often the cause, as in the output of `check`
  std::string matching;
  std::istringstream lines{std::string(messages)};
  for (std::string line; matching.empty() && std::getline(lines, line);) {
    if (first.empty()) first = line;
    if (pattern != nullptr && first_pattern(line) == pattern) matching = line;
  }
  if (pattern == nullptr) return failure(FailureCode::internal, messages);
  const bool is_general = pattern->code == FailureCode::repository_missing ||
                          pattern->code == FailureCode::repository_damaged ||
                          pattern->code == FailureCode::repository_unreachable;
  return failure(pattern->code,
                 is_general && first != matching ? first + " / " + matching : matching);
}

Failure Restic::failure(FailureCode code, std::string_view detail) const {
  std::string text(detail.substr(0, 8192));
  for (const std::string& secret : secrets_) {
    for (std::size_t at = 0; (at = text.find(secret, at)) != std::string::npos; at += 3) {
      text.replace(at, secret.size(), "***");
    }
  }
  static const std::regex kUserInfo("://[^/@ ]{1,1000}@");
  text = sanitize_line(std::regex_replace(text, kUserInfo, "://***@"), kMaxFailureDetail);
  return {code, fmt::format("{} ({})", summary_of(code), text)};
}

}  // namespace clusterd::mover
