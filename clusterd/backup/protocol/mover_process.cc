#include "clusterd/backup/protocol/mover_process.h"

#include <unistd.h>

namespace clusterd::mover {
namespace {

constexpr std::size_t kMaxMoverLine = 512U << 20;  // a manifest may contain large firmware files
constexpr Duration kMoverPoll{100};
constexpr Duration kMoverCancelTimeout{8000};
// The mover's own deadlines come first, because it can name the cause.
constexpr Duration kMoverStallMargin{60'000};

helper::HelperOptions helper_options(const Request& request, MoverOptions options) {
  return {.command = {options.program},
          .descriptors = std::move(options.descriptors),
          .stall_timeout = Duration(request.repository.stall_timeout_ms) + kMoverStallMargin,
          .max_line = kMaxMoverLine,
          .serves = std::holds_alternative<Serve>(request.action),
          .on_progress = std::move(options.on_progress)};
}

Failure failure_of(const helper::NoResult& missing) {
  switch (missing.cause) {
    case helper::NoResult::Cause::not_started:
      return {FailureCode::internal,
              ::access(mover_program().c_str(), F_OK) == 0
                  ? missing.message
                  : "clusterd-mover is missing. Install the package clusterd-backup"};
    case helper::NoResult::Cause::killed:
      return {FailureCode::cancelled, missing.message};
    case helper::NoResult::Cause::died:
    case helper::NoResult::Cause::stalled:
      break;
  }
  return {FailureCode::died, missing.message};
}

}  // namespace

MoverProcess::MoverProcess(const Request& request, MoverOptions options)
    : process_(encode_request(request), helper_options(request, std::move(options))) {}

std::optional<Reply> MoverProcess::wait(Duration timeout) {
  const bool ended = process_.wait(timeout);
  if (!reply_ && process_.result()) {
    auto reply = decode_reply(*process_.result());
    reply_ =
        reply ? std::move(reply).value() : Failure{FailureCode::internal, reply.error().message};
  }
  if (!ended) return std::nullopt;
  if (!reply_) reply_ = failure_of(process_.no_result());
  return reply_;
}

void MoverProcess::cancel() {
  process_.cancel();
}

Reply run_request(const Request& request, MoverOptions options,
                  const std::function<bool()>& cancelled) {
  MoverProcess mover(request, std::move(options));
  while (!cancelled || !cancelled()) {
    if (auto reply = mover.wait(kMoverPoll)) return std::move(*reply);
  }
  mover.cancel();
  (void)mover.wait(kMoverCancelTimeout);
  return mover.reply().value_or(Failure{FailureCode::cancelled, "clusterd-mover was killed"});
}

}  // namespace clusterd::mover
