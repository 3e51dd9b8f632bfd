// The packets in the byte stream of a link. Each has one byte for its type, four for the length of
// its body (little-endian), and the body.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/ports/satellite_links.h"

namespace clusterd::satellites {

enum class PacketType : std::uint8_t {
  frame,  // of the Relay or the Uplink
  probe,  // from a voter whose UDP probes get no reply; the body is its round
  echo,   // from a satellite, with the body of a probe
};

struct Packet {
  PacketType type = PacketType::frame;
  std::string body;

  friend bool operator==(const Packet&, const Packet&) = default;
};

class PacketWriter {
 public:
  // Queues a packet without copying its body, which must be smaller than 4 GiB.
  void add(PacketType type, LinkFrame body);
  [[nodiscard]] bool empty() const { return queue_.empty(); }
  // Removes and returns the next bytes of the stream, at most `limit`.
  [[nodiscard]] std::string take(std::size_t limit);

 private:
  std::deque<LinkFrame> queue_;  // headers and bodies
  std::size_t taken_ = 0;        // of the first
};

class PacketReader {
 public:
  // `max_frame` is in bytes. Memory is only used for the bytes that have arrived.
  explicit PacketReader(std::size_t max_frame) : max_frame_(max_frame) {}

  // Returns the packets that these untrusted bytes complete. Fails for an unknown type or an
  // excessive length, after which the stream is unusable.
  [[nodiscard]] Result<std::vector<Packet>> add(std::string_view bytes);

 private:
  std::size_t max_frame_;
  std::string header_;
  std::string body_;
};

}  // namespace clusterd::satellites
