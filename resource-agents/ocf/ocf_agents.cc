#include "resource-agents/ocf/ocf_agents.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <filesystem>
#include <mutex>
#include <random>
#include <system_error>

#include "clusterd/base/digest.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/space_reserve.h"
#include "clusterd/os/start_thread.h"
#include "clusterd/os/transient_unit.h"
#include "resource-agents/ocf/action_files.h"

namespace clusterd::ocf {
namespace {

constexpr Duration kRunnerMargin{10000};

std::vector<std::string> runner_command(const OcfAgentsOptions& options, const ActionFiles& files,
                                        const OcfRequest& request) {
  std::vector<std::string> command;
  if (options.as_unit) {
    command =
        transient_unit("clusterd-ocf-" + request.id,
                       fmt::format("{} of the clusterd resource {}",
                                   yaml_value(request.action.action), request.action.resource));
  }
  command.insert(command.end(), {options.runner, files.stem(), request.id});
  return command;
}

}  // namespace

struct OcfAgents::Shared {
  const OcfAgentsOptions options;
  std::mutex mutex;
  Sink<ResourceAgentEvent>* sink;  // guarded by `mutex`; null after the adapter's destruction

  Shared(OcfAgentsOptions given, Sink<ResourceAgentEvent>& to)
      : options(std::move(given)), sink(&to) {}

  void post(ResourceAgentEnded ended) {
    const std::lock_guard lock(mutex);
    if (sink != nullptr) sink->post(std::move(ended));
  }

  void await_runner(const ActionFiles& files, const OcfRequest& request) {
    const std::string& name = request.action.resource;
    auto spawned = ChildProcess::spawn({.command = runner_command(options, files, request)});
    if (const auto* problem = std::get_if<NotSpawned>(&spawned)) {
      return post({name, AgentResult::failed, problem->problem});
    }
    ChildProcess& runner = std::get<ChildProcess>(spawned);
    std::string output;
    const auto keep = [&](std::string_view bytes) {
      if (output.size() < kResourceProblemLimit) output += bytes;
    };
    // The runner may use the timeout twice: for the lock, and for the agent.
    bool ended = runner.wait(request.action.timeout() * 2 + kRunnerMargin, keep).has_value();
    post(files.read_result(request.id)
             .value_or(ResourceAgentEnded{name, AgentResult::failed,
                                          "clusterd-ocf returned no result. " + output}));
    // A runner that remains holds the lock for processes that cannot be killed, and must live on.
    while (!ended && runner.exit_fd() >= 0)
      ended = runner.wait(std::chrono::hours(1), keep).has_value();
  }
};

OcfAgentsOptions default_ocf_options(const std::string& run_directory) {
  namespace fs = std::filesystem;
  std::error_code ignored;  // the first action then reports that the runner is missing
  return {.directory = run_directory + "/resources",
          .runner = fs::read_symlink("/proc/self/exe", ignored).parent_path() / "clusterd-ocf",
          .as_unit = has_systemd()};
}

OcfAgents::OcfAgents(OcfAgentsOptions options, Sink<ResourceAgentEvent>& sink)
    : shared_(std::make_shared<Shared>(std::move(options), sink)) {}

OcfAgents::~OcfAgents() {
  const std::lock_guard lock(shared_->mutex);
  shared_->sink = nullptr;
}

void OcfAgents::run(const RunResourceAgent& action) {
  const OcfAgentsOptions& options = shared_->options;
  std::random_device random;
  const OcfRequest request{fmt::format("{:08x}{:08x}", random(), random()), options.root, action};
  // A name may be too long for a file.
  const ActionFiles files(
      fmt::format("{}/{:016x}", options.directory, digest_of(action.resource).value));
  SpaceReserve::beside(options.directory).make_room(0);
  ::mkdir(options.directory.c_str(), 0700);  // a failure shows in write_request()
  if (const Status written = files.write_request(request); !written) {
    return shared_->post({action.resource, AgentResult::failed, written.error().message});
  }
  try {
    start_thread_without_signals([shared = shared_, files, request] {
      shared->await_runner(files, request);
    }).detach();
  } catch (const std::system_error& error) {
    shared_->post({action.resource, AgentResult::failed, error.what()});
  }
}

}  // namespace clusterd::ocf
