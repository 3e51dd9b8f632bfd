// HelperProcess: the caller's side of protocol.h, for one run of a helper program. Its calls block.
#pragma once

#include <chrono>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/helper/protocol.h"

namespace clusterd::helper {

struct HelperOptions {
  std::vector<std::string> command;  // the program must enter its sandbox by itself
  std::vector<int> descriptors{};    // become 3, 4 and so on in the helper
  Duration stall_timeout{0};         // the helper is killed after this long without progress
  std::size_t max_line = 0;          // bytes; a longer result is cut off
  bool serves = false;               // it keeps running after its result, without a deadline
  std::function<void(const Progress&)> on_progress{};  // only for progress that has a total
};

// Why a helper has ended without a result.
struct NoResult {
  enum class Cause : std::uint8_t { not_started, died, stalled, killed };
  Cause cause = Cause::died;
  std::string message;
};

class HelperProcess {
 public:
  // If the helper cannot be started, it counts as ended.
  HelperProcess(std::string_view request, HelperOptions options);

  // Passes on progress for at most `timeout`. Returns true once the helper has ended.
  [[nodiscard]] bool wait(Duration timeout);
  // Returns the result as soon as it has arrived, even if the helper continues to run.
  [[nodiscard]] const std::optional<std::string>& result() const { return result_; }
  // Precondition: the helper has ended, and result() is empty.
  [[nodiscard]] const NoResult& no_result() const { return no_result_; }
  // Asks the helper to stop.
  void cancel();
  // Kills the helper and its programs at once, as the destructor does.
  void kill();

 private:
  void take_output(std::string_view bytes);
  void end(NoResult::Cause cause, const std::string& what);

  HelperOptions options_;
  std::optional<ChildProcess> process_;  // empty after the end
  std::chrono::steady_clock::time_point progressed_ = std::chrono::steady_clock::now();
  std::string line_;
  std::string diagnostics_;  // such as the message of a failed assertion
  std::optional<std::string> result_;
  NoResult no_result_;
};

}  // namespace clusterd::helper
