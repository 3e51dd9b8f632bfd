#include "clusterd/os/program_queue.h"

#include <fmt/core.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "clusterd/base/units.h"
#include "clusterd/os/child_process.h"

namespace clusterd {
namespace {

using Clock = std::chrono::steady_clock;

constexpr std::size_t kMaxLoggedOutput = 400;  // bytes
constexpr Duration kStopCheckInterval{250};    // how long the destructor may have to wait

// Runs the program once. Fails unless it exits with status 0, and kills it if it still runs.
Status run_queued_program(const ProgramQueueOptions& options, std::vector<std::string> environment,
                          const std::atomic<bool>& stopping) {
  environment.insert(environment.end(),
                     {"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
                      "HOME=/root", "LC_ALL=C"});
  auto spawned = ChildProcess::spawn({{options.program}, std::move(environment), ""});
  if (const auto* problem = std::get_if<NotSpawned>(&spawned)) {
    return Error{options.program + " was not started: " + problem->problem};
  }
  auto& process = std::get<ChildProcess>(spawned);
  const auto deadline = Clock::now() + options.timeout;
  std::string output;
  while (process.exit_fd() >= 0 && Clock::now() < deadline && !stopping) {
    const auto ended = process.wait(kStopCheckInterval, append_to(output, kMaxLoggedOutput));
    if (!ended) continue;
    if (ended->succeeded()) return ok_status();
    return Error{fmt::format("{} {} {}{}{}", options.program,
                             ended->by_signal ? "was killed by signal" : "exited with status",
                             ended->code, output.empty() ? "" : ": ", output)};
  }
  return Error{fmt::format("{} timed out after {} and was killed", options.program,
                           format_duration(options.timeout))};
}

}  // namespace

ProgramQueue::ProgramQueue(Loop& loop, ProgramQueueOptions options)
    : options_(std::move(options)), worker_(loop) {}

ProgramQueue::~ProgramQueue() {
  shared_->stopping = true;
}

void ProgramQueue::run(std::vector<std::string> environment) {
  if (shared_->waiting >= options_.max_waiting) {
    return options_.log(fmt::format("{} was not run: {} runs are already waiting", options_.program,
                                    options_.max_waiting));
  }
  ++shared_->waiting;
  worker_.submit([options = options_, shared = shared_, variables = std::move(environment)] {
    --shared->waiting;
    const Status ran =
        shared->stopping ? ok_status() : run_queued_program(options, variables, shared->stopping);
    return [log = options.log, ran] {
      if (!ran) log(ran.error().message);
    };
  });
}

}  // namespace clusterd
