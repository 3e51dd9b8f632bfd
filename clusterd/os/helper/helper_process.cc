#include "clusterd/os/helper/helper_process.h"

#include <fmt/core.h>
#include <signal.h>

#include <filesystem>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/os/memory_file.h"

namespace clusterd::helper {
namespace {

constexpr std::size_t kMaxDiagnostics = 4096;

}  // namespace

HelperProcess::HelperProcess(std::string_view request, HelperOptions options)
    : options_(std::move(options)) {
  const Descriptor input = file_in_memory(request);
  auto spawned = input ? ChildProcess::spawn({.command = options_.command,
                                              .input_fd = input.get(),
                                              .pass_fds = options_.descriptors})
                       : NotSpawned{"out of memory"};
  if (const auto* failed = std::get_if<NotSpawned>(&spawned)) {
    end(NoResult::Cause::not_started, "cannot be started: " + failed->problem);
  } else {
    process_.emplace(std::get<ChildProcess>(std::move(spawned)));
  }
}

bool HelperProcess::wait(Duration timeout) {
  if (process_ && process_->exit_fd() < 0) kill();
  if (!process_) return true;
  const auto take = [this](std::string_view bytes) { take_output(bytes); };
  if (const auto ended = process_->wait(timeout, take)) {
    process_->read_output(take);
    end(NoResult::Cause::died,
        fmt::format("has ended with {} {}{}{}", ended->by_signal ? "signal" : "exit status",
                    ended->code, diagnostics_.empty() ? "" : ": ", last_lines(diagnostics_, 300)));
  } else if (!(options_.serves && result_) &&
             std::chrono::steady_clock::now() - progressed_ > options_.stall_timeout) {
    end(NoResult::Cause::stalled,
        "has made no progress for " + format_duration(options_.stall_timeout));
  }
  return !process_;
}

void HelperProcess::cancel() {
  if (process_) process_->send_signal(SIGTERM);
}

void HelperProcess::kill() {
  if (process_) end(NoResult::Cause::killed, "was killed");
}

void HelperProcess::end(NoResult::Cause cause, const std::string& what) {
  process_.reset();
  no_result_ = {cause,
                std::filesystem::path(options_.command.front()).filename().string() + " " + what};
}

void HelperProcess::take_output(std::string_view bytes) {
  while (!bytes.empty()) {
    const std::size_t end = bytes.find('\n');
    line_.append(bytes.substr(0, end).substr(0, options_.max_line - line_.size()));
    if (end == std::string_view::npos) return;
    bytes.remove_prefix(end + 1);
    std::string line = std::exchange(line_, {});
    const auto kind = classify_line(line);
    if (const auto* progress = std::get_if<Progress>(&kind)) {
      progressed_ = std::chrono::steady_clock::now();
      if (options_.on_progress && progress->total != 0) options_.on_progress(*progress);
    } else if (std::holds_alternative<ResultLine>(kind)) {
      if (!result_) result_ = std::move(line);
    } else if (diagnostics_.size() < kMaxDiagnostics) {
      diagnostics_ += line.substr(0, kMaxDiagnostics) + "\n";
    }
  }
}

}  // namespace clusterd::helper
