#include "resource-agents/backup/protocol/mover_process.h"

#include <fmt/core.h>
#include <signal.h>
#include <unistd.h>

#include <chrono>

#include "clusterd/base/text.h"
#include "clusterd/os/memory_file.h"

namespace clusterd::mover {
namespace {

constexpr std::size_t kMaxMoverLine = 512U << 20;  // a manifest may contain large firmware files
constexpr std::size_t kMaxStrayOutput = 4096;
constexpr Duration kMoverPoll{100};
constexpr Duration kMoverCancelTimeout{8000};

}  // namespace

MoverProcess::MoverProcess(const Request& request, MoverOptions options)
    : options_(std::move(options)) {
  const Descriptor input = file_in_memory(encode_request(request));
  if (!input) {
    reply_ = Failure{FailureCode::internal, "cannot start clusterd-mover: out of memory"};
    return;
  }
  auto spawned = ChildProcess::spawn(
      {.command = {options_.program}, .input_fd = input.get(), .pass_fds = options_.descriptors});
  if (const auto* failed = std::get_if<NotSpawned>(&spawned)) {
    reply_ = Failure{FailureCode::internal, "cannot start " + failed->problem};
  } else {
    process_.emplace(std::move(std::get<ChildProcess>(spawned)));
  }
}

std::optional<Reply> MoverProcess::wait(Duration timeout) {
  if (!process_) return reply_;
  const auto take = [this](std::string_view bytes) { take_output(bytes); };
  if (process_->exit_fd() < 0) {
    kill();
    return reply_;
  }
  const auto ended = process_->wait(timeout, take);
  if (!ended) return std::nullopt;
  process_->read_output(take);
  process_.reset();
  if (!reply_) {
    std::string message = fmt::format("clusterd-mover has ended with {} {}",
                                      ended->by_signal ? "signal" : "exit status", ended->code);
    if (!stray_output_.empty()) message += ": " + last_lines(stray_output_, 300);
    reply_ = Failure{FailureCode::died, message};
  }
  return reply_;
}

void MoverProcess::cancel() {
  if (process_) process_->send_signal(SIGTERM);
}

void MoverProcess::kill() {
  process_.reset();
  if (!reply_) reply_ = Failure{FailureCode::cancelled, "clusterd-mover was killed"};
}

void MoverProcess::take_output(std::string_view bytes) {
  while (!bytes.empty()) {
    const std::size_t end = bytes.find('\n');
    line_.append(bytes.substr(0, end).substr(0, kMaxMoverLine - line_.size()));
    if (end == std::string_view::npos) return;
    bytes.remove_prefix(end + 1);
    const std::string line = std::exchange(line_, {});
    auto output = decode_output(line);
    if (!output) {
      if (!line.starts_with('{') && stray_output_.size() < kMaxStrayOutput) {
        stray_output_ += line.substr(0, kMaxStrayOutput) + "\n";
      }
    } else if (const auto* progress = std::get_if<Progress>(&output.value())) {
      if (options_.on_progress) options_.on_progress(*progress);
    } else if (!reply_) {
      reply_ = std::get<Reply>(std::move(output).value());
    }
  }
}

Reply run_request(const Request& request, MoverOptions options,
                  const std::function<bool()>& cancelled) {
  MoverProcess mover(request, std::move(options));
  while (!cancelled || !cancelled()) {
    if (auto reply = mover.wait(kMoverPoll)) return std::move(*reply);
  }
  mover.cancel();
  if (!mover.wait(kMoverCancelTimeout)) mover.kill();
  return *mover.reply();
}

}  // namespace clusterd::mover
