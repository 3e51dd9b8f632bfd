// The result of clusterd-replicator, in the framing of clusterd/os/helper/protocol.h.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"

namespace clusterd::site {

struct ReplicatorResult {
  Status status = ok_status();
  std::optional<std::uint64_t> damaged{};  // the position in ApplyRequest::deltas that has failed
  bool exceeds_limit = false;              // the cause is ApplyRequest::undo_limit
};

// Returns one line of JSON.
[[nodiscard]] std::string encode_replicator_result(const ReplicatorResult& result);

// Runs `clusterd-replicator COMMAND` to its end. It is killed, and the result is a failure, after
// `stall_timeout` without progress, or when `check` fails, which is called every 50 ms.
[[nodiscard]] ReplicatorResult run_replicator(const std::string& command, std::string_view request,
                                              const std::vector<int>& descriptors,
                                              Duration stall_timeout,
                                              const std::function<Status()>& check);

}  // namespace clusterd::site
