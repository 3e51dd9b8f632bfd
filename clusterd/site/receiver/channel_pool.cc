#include "clusterd/site/receiver/channel_pool.h"

#include <chrono>
#include <numeric>
#include <utility>

#include "clusterd/site/channel/channel.h"

namespace clusterd::site {

ChannelPool::ChannelPool(int first, std::size_t count, std::size_t max_reply, Screen screen)
    : max_reply_(max_reply), screen_(std::move(screen)), free_(count) {
  std::iota(free_.begin(), free_.end(), first);
}

Result<std::string> ChannelPool::ask(std::string_view request) {
  std::unique_lock lock(mutex_);
  if (!returned_.wait_for(lock, std::chrono::seconds(10), [&] { return !free_.empty(); })) {
    return Error{"clusterd is busy with other requests"};
  }
  const int channel = free_.back();
  free_.pop_back();
  lock.unlock();
  // Screening decompresses the request, so the number of channels also bounds that memory.
  std::optional<std::string> reply = screen_ ? screen_(request) : std::nullopt;
  if (!reply &&
      !(send_frame(channel, request) && receive_frame(channel, max_reply_, reply.emplace()))) {
    return Error{"clusterd has closed the channel"};  // which is not used again
  }
  lock.lock();
  free_.push_back(channel);
  returned_.notify_one();
  return std::move(*reply);
}

}  // namespace clusterd::site
