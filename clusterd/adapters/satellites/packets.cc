#include "clusterd/adapters/satellites/packets.h"

#include <fmt/core.h>

#include <algorithm>
#include <memory>
#include <utility>

namespace clusterd::satellites {
namespace {

constexpr std::size_t kHeaderSize = 5;
constexpr std::size_t kMaxProbeBody = 64;

// Moves bytes to `part` until it has `size`, and returns whether it has.
bool fill(std::string& part, std::size_t size, std::string_view& bytes) {
  const std::size_t count = std::min(size - part.size(), bytes.size());
  part += bytes.substr(0, count);
  bytes.remove_prefix(count);
  return part.size() == size;
}

}  // namespace

void PacketWriter::add(PacketType type, LinkFrame body) {
  std::string header(1, static_cast<char>(type));
  for (int shift = 0; shift < 32; shift += 8) header += static_cast<char>(body->size() >> shift);
  queue_.push_back(std::make_shared<const std::string>(std::move(header)));
  queue_.push_back(std::move(body));
}

std::string PacketWriter::take(std::size_t limit) {
  std::string bytes;
  while (!queue_.empty()) {
    std::string_view rest = std::string_view(*queue_.front()).substr(taken_);
    fill(bytes, limit, rest);
    taken_ = queue_.front()->size() - rest.size();
    if (!rest.empty()) break;
    queue_.pop_front();
    taken_ = 0;
  }
  return bytes;
}

Result<std::vector<Packet>> PacketReader::add(std::string_view bytes) {
  std::vector<Packet> packets;
  while (fill(header_, kHeaderSize, bytes)) {
    const auto byte = [&](std::size_t at) -> std::size_t {
      return static_cast<std::uint8_t>(header_[at]);
    };
    const auto type = static_cast<PacketType>(byte(0));
    const std::size_t size = byte(1) | byte(2) << 8 | byte(3) << 16 | byte(4) << 24;
    if (type > PacketType::echo ||
        size > (type == PacketType::frame ? max_frame_ : kMaxProbeBody)) {
      return Error{fmt::format("received an invalid packet (type {}, {} bytes)", byte(0), size)};
    }
    if (!fill(body_, size, bytes)) break;
    packets.push_back({type, std::exchange(body_, {})});
    header_.clear();
  }
  return packets;
}

}  // namespace clusterd::satellites
