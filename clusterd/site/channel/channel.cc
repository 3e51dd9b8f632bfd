#include "clusterd/site/channel/channel.h"

#include <sys/socket.h>

#include <cerrno>
#include <cstdint>

namespace clusterd::site {
namespace {

// Repeats send() or recv() until all bytes have been transferred.
template <class Call, class Byte>
bool transfer_all(Call call, int socket, Byte* bytes, std::size_t size) {
  while (size > 0) {
    const ssize_t done = call(socket, bytes, size, MSG_NOSIGNAL);
    if (done < 0 && errno == EINTR) continue;
    if (done <= 0) return false;
    bytes += done;
    size -= static_cast<std::size_t>(done);
  }
  return true;
}

}  // namespace

bool send_frame(int socket, std::string_view bytes) {
  const std::uint64_t size = bytes.size();
  return transfer_all(::send, socket, reinterpret_cast<const char*>(&size), sizeof size) &&
         transfer_all(::send, socket, bytes.data(), bytes.size());
}

bool receive_frame(int socket, std::size_t limit, std::string& bytes) {
  std::uint64_t size = 0;
  if (!transfer_all(::recv, socket, reinterpret_cast<char*>(&size), sizeof size) || size > limit) {
    return false;
  }
  bytes.resize(size);
  return transfer_all(::recv, socket, bytes.data(), bytes.size());
}

}  // namespace clusterd::site
