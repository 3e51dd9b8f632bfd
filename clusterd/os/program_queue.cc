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

}  // namespace

ProgramQueue::ProgramQueue(ProgramQueueOptions options)
    : options_(std::move(options)), thread_([this] { work(); }) {}

ProgramQueue::~ProgramQueue() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_one();
  thread_.join();
}

void ProgramQueue::run(std::vector<std::string> environment) {
  bool full = false;
  {
    const std::lock_guard lock(mutex_);
    full = waiting_.size() >= options_.max_waiting;
    if (!full) waiting_.push_back(std::move(environment));
  }
  if (full) {
    options_.log(fmt::format("{} was not run: {} runs are already waiting", options_.program,
                             options_.max_waiting));
    return;
  }
  changed_.notify_one();
}

void ProgramQueue::work() {
  std::unique_lock lock(mutex_);
  while (true) {
    changed_.wait(lock, [this] { return stopping_ || !waiting_.empty(); });
    if (stopping_) return;
    std::vector<std::string> environment = std::move(waiting_.front());
    waiting_.pop_front();
    lock.unlock();
    run_one(std::move(environment));
    lock.lock();
  }
}

bool ProgramQueue::stopping() {
  const std::lock_guard lock(mutex_);
  return stopping_;
}

void ProgramQueue::run_one(std::vector<std::string> environment) {
  environment.insert(environment.end(),
                     {"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
                      "HOME=/root", "LC_ALL=C"});
  auto spawned = ChildProcess::spawn({{options_.program}, std::move(environment), ""});
  if (const auto* problem = std::get_if<NotSpawned>(&spawned)) {
    return options_.log(options_.program + " was not started: " + problem->problem);
  }
  auto& process = std::get<ChildProcess>(spawned);
  const auto deadline = Clock::now() + options_.timeout;
  std::string output;
  const auto collect = [&](std::string_view more) {
    output.append(more.substr(0, kMaxLoggedOutput - output.size()));
  };
  while (process.exit_fd() >= 0 && Clock::now() < deadline && !stopping()) {
    const auto ended = process.wait(kStopCheckInterval, collect);
    if (!ended) continue;
    if (!ended->by_signal && ended->code == 0) return;
    return options_.log(
        fmt::format("{} {} {}{}{}", options_.program,
                    ended->by_signal ? "was killed by signal" : "exited with status", ended->code,
                    output.empty() ? "" : ": ", output));
  }
  process.kill_all();
  if (stopping()) return;
  options_.log(fmt::format("{} timed out after {} and was killed", options_.program,
                           format_duration(options_.timeout)));
}

}  // namespace clusterd
