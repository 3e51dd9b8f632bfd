#include "clusterd/adapters/control/protocol.h"

#include <sys/socket.h>

#include <utility>

#include "clusterd/base/assert.h"
#include "clusterd/base/fields.h"
#include "clusterd/model/serialization.h"

namespace clusterd::control {
namespace {

struct Header {
  std::uint32_t magic = kMagic;
  std::uint32_t version = kVersion;
  std::uint32_t length = 0;
  CLUSTERD_FIELDS(s.magic, s.version, s.length);
};

std::string with_header(const std::string& body) {
  return serialized(Header{.length = static_cast<std::uint32_t>(body.size())}) + body;
}

}  // namespace

Result<sockaddr_un> socket_address(const std::string& path) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (path.size() >= sizeof address.sun_path) {
    return Error{"the socket path " + path + " is too long: use a shorter run directory"};
  }
  path.copy(address.sun_path, path.size());
  return address;
}

std::string encode(const ControlRequest& request) {
  return with_header(serialized(request));
}
std::string encode(const ControlReply& reply) {
  return with_header(serialized(reply));
}

std::optional<ControlRequest> decode_request(std::string_view body) {
  return from_bytes<ControlRequest>(body);
}
std::optional<ControlReply> decode_reply(std::string_view body) {
  return from_bytes<ControlReply>(body);
}

std::size_t MessageReader::missing() const {
  return body_size_.value_or(kHeaderSize) - bytes_.size();
}

MessageReader::Progress MessageReader::append(std::string_view bytes) {
  CLUSTERD_ASSERT(bytes.size() <= missing());
  bytes_.append(bytes);
  if (missing() > 0) return Incomplete{};
  if (!body_size_) {
    const Header header = *from_bytes<Header>(bytes_);
    if (header.magic != kMagic) return FramingError::wrong_magic;
    if (header.version != kVersion) return FramingError::wrong_version;
    if (header.length > max_body_) return FramingError::too_large;
    bytes_.clear();
    body_size_ = header.length;
    if (missing() > 0) return Incomplete{};
  }
  body_size_.reset();
  return Complete{std::exchange(bytes_, {})};
}

}  // namespace clusterd::control
