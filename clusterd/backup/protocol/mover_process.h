// MoverProcess: one run of clusterd-mover, as the daemon and clusterctl see it. Its calls block.
//
// The mover ends by itself when its caller dies, and its programs end with it. The destructor kills
// them at once, after which a stale lock may remain in the repository.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/backup/protocol/protocol.h"
#include "clusterd/base/time.h"
#include "clusterd/os/helper/helper_process.h"

namespace clusterd::mover {

[[nodiscard]] inline std::string mover_program() {
  return sibling_program("clusterd-mover");
}

struct MoverOptions {
  std::string program = mover_program();
  std::vector<int> descriptors;  // become 3, 4 and so on in the mover
  std::function<void(const Progress&)> on_progress;
};

class MoverProcess {
 public:
  // If the mover cannot be started, wait() returns that failure.
  explicit MoverProcess(const Request& request, MoverOptions options = {});

  // Passes on progress until the mover has exited, and returns its reply. Returns nullopt if it is
  // still running after `timeout`. A mover that dies or hangs gives a Failure.
  [[nodiscard]] std::optional<Reply> wait(Duration timeout);
  // Returns the reply as soon as it has arrived, even if the mover continues to run.
  [[nodiscard]] const std::optional<Reply>& reply() const { return reply_; }
  // Asks the mover to stop and to remove its lock from the repository, which takes at most a few
  // seconds. The reply is `cancelled`, unless the work was already complete.
  void cancel();

 private:
  helper::HelperProcess process_;
  std::optional<Reply> reply_;
};

// Returns the reply if it has the type that the request expects, and otherwise a Failure.
template <class T>
[[nodiscard]] Outcome<T> expect(Reply reply) {
  if (auto* wanted = std::get_if<T>(&reply)) return std::move(*wanted);
  if (auto* failure = std::get_if<Failure>(&reply)) return std::move(*failure);
  return Failure{FailureCode::internal, "clusterd-mover sent the reply to another request"};
}

// Runs the mover to its end. Calls `cancelled`, if it is set, ten times a second.
[[nodiscard]] Reply run_request(const Request& request, MoverOptions options = {},
                                const std::function<bool()>& cancelled = {});

template <class A>
[[nodiscard]] Outcome<typename A::Reply> run_mover(const Repository& repository, A action,
                                                   MoverOptions options = {},
                                                   const std::function<bool()>& cancelled = {}) {
  return expect<typename A::Reply>(
      run_request({repository, std::move(action)}, std::move(options), cancelled));
}

}  // namespace clusterd::mover
