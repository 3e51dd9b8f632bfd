#include "clusterd/backup/instant_server.h"

#include <fcntl.h>
#include <sys/file.h>

#include <filesystem>
#include <fstream>
#include <system_error>
#include <thread>
#include <vector>

#include "clusterd/backup/protocol/mover_process.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/safe_file.h"
#include "clusterd/os/trusted_path.h"
#include "resource-agents/block/guest/active_domain.h"

namespace clusterd::backup {
namespace {

constexpr Duration kServerLaunchTimeout{15'000};
constexpr Duration kServerPoll{10};
constexpr std::size_t kUuidLength = 36;

std::string servers_directory(const block::JobOptions& options) {
  return options.run_dir + "/points";
}

// Removes the directories, named UUID-POINT, for which `is_unused` returns true.
Status stop_servers(const std::filesystem::path& parent,
                    const std::function<Result<bool>(const std::string&)>& is_unused) {
  std::error_code error;
  if (!std::filesystem::exists(parent, error) && !error) return ok_status();
  for (std::filesystem::directory_iterator next(parent, error), end; !error && next != end;) {
    const auto unused = is_unused(next->path().filename());
    if (!unused) return unused.error();
    if (unused.value()) std::filesystem::remove_all(next->path(), error);
    if (!error) next.increment(error);
  }
  return error ? Error{error.message()}.in("cannot clean up " + parent.string()) : ok_status();
}

std::optional<mover::Reply> first_reply(const std::string& path) {
  std::ifstream output(path);
  for (std::string line; std::getline(output, line) && !output.eof();) {
    if (auto reply = mover::decode_reply(line)) return std::move(reply).value();
  }
  return std::nullopt;
}

}  // namespace

InstantServer::InstantServer(const block::JobOptions& options, VmId vm, const std::string& point)
    : directory_(servers_directory(options) + "/" + vm.str() + "-" + point) {}

bool InstantServer::alive() const {
  const Descriptor lease(::open((directory_ + "/lease").c_str(), O_RDONLY | O_CLOEXEC));
  return lease && ::flock(lease.get(), LOCK_SH | LOCK_NB) != 0;
}

std::string InstantServer::socket(const std::string& target) const {
  return mover::served_socket(directory_, target);
}

Status InstantServer::launch(const std::string& program, const mover::Request& request) const {
  if (const auto untrusted = check_path(program, ::geteuid())) return Error{untrusted->message()};
  const std::string input = directory_ + "/request";
  const std::string output = directory_ + "/output";
  Status done = make_directories(directory_, 0711);
  if (done) done = replace_file(directory_ + "/lease", "");
  if (done) done = replace_file(output, "");
  if (done) done = replace_file(input, mover::encode_request(request) + "\n");
  if (!done) return done;
  std::vector<std::string> command = {
      "/usr/bin/setsid", "--fork", "/bin/sh", "-c", R"(exec "$0" <"$1" >>"$2" 2>&1)",
      program,           input,    output};
  // systemd kills all processes of the daemon's unit when the daemon stops. Without default
  // dependencies, the server is not stopped before the guests when the host shuts down.
  if (std::error_code ignored; std::filesystem::is_directory("/run/systemd/system", ignored)) {
    command = {"/usr/bin/systemd-run",
               "--quiet",
               "--collect",
               "--description=Restore point of an instantly restored VM",
               "--service-type=exec",
               "--property=DefaultDependencies=no",
               "--property=StandardInput=file:" + input,
               "--property=StandardOutput=append:" + output,
               program};
  }
  auto spawned = ChildProcess::spawn({.command = command, .leaves_daemons = true});
  if (const auto* problem = std::get_if<NotSpawned>(&spawned)) return Error{problem->problem};
  std::string messages;
  const auto ended = std::get<ChildProcess>(spawned).wait(
      kServerLaunchTimeout, [&](std::string_view bytes) { messages = bytes; });
  if (ended && ended->succeeded()) return ok_status();
  return Error{command.front() + " has failed: " + messages};
}

mover::Outcome<mover::PointContent> InstantServer::ensure(const block::JobContext& context,
                                                          const mover::Repository& repository,
                                                          mover::Serve serve) const {
  using mover::FailureCode;
  bool seen = alive();
  if (!seen) {
    serve.directory = directory_;
    serve.lease_file = directory_ + "/lease";
    const Status launched = launch(mover::mover_program(), {repository, std::move(serve)});
    if (!launched) return mover::Failure{FailureCode::internal, launched.error().message};
  }
  // A server that has taken its lease replies within the repository's stall timeout.
  for (const auto deadline = libvirt::Clock::now() + kServerLaunchTimeout; !context.cancelled();
       std::this_thread::sleep_for(kServerPoll)) {
    const bool running = alive();
    if (auto reply = first_reply(directory_ + "/output")) {
      return mover::expect<mover::PointContent>(std::move(*reply));
    }
    if (!running && (seen || libvirt::Clock::now() > deadline)) {
      return mover::Failure{FailureCode::internal, "the server of the restore point has ended"};
    }
    seen = seen || running;
  }
  return mover::Failure{FailureCode::cancelled, "the job was cancelled"};
}

Status InstantServer::stop() const {
  const std::filesystem::path own = directory_;
  return stop_servers(own.parent_path(),
                      [&](const std::string& name) { return name == own.filename(); });
}

Status InstantServer::stop_others() const {
  const std::filesystem::path own = directory_;
  const std::string vm = own.filename().string().substr(0, kUuidLength);
  return stop_servers(own.parent_path(), [&](const std::string& name) {
    return name.starts_with(vm) && name != own.filename();
  });
}

Status stop_unused_instant_servers(libvirt::Session& session, const block::JobOptions& options) {
  return stop_servers(servers_directory(options), [&](const std::string& name) -> Result<bool> {
    const auto uuid = Uuid::parse(name.substr(0, kUuidLength));
    if (!uuid) return false;
    const auto domain = block::find_active_domain(session, VmId{*uuid});
    if (!domain) return domain.error();
    return domain.value() == nullptr;
  });
}

}  // namespace clusterd::backup
