// ChannelPool: the channels on which the receiver passes one peer's requests of one kind to the
// daemon. Any thread may use it.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"

namespace clusterd::site {

class ChannelPool {
 public:
  // Returns the reply to a request that must not reach the daemon, or else nullopt.
  using Screen = std::function<std::optional<std::string>(std::string_view request)>;

  // The channels are the `count` descriptors from `first`. `screen` may be empty.
  ChannelPool(int first, std::size_t count, std::size_t max_reply, Screen screen);

  // Waits for a free channel, and returns the reply. Fails if all channels stay busy, or if the
  // daemon has closed the channel.
  [[nodiscard]] Result<std::string> ask(std::string_view request);

 private:
  const std::size_t max_reply_;
  const Screen screen_;
  std::mutex mutex_;
  std::condition_variable returned_;
  std::vector<int> free_;
};

}  // namespace clusterd::site
