// Outbox queues the messages for the group.
//
// A message above Group::kMaxMessage is split into fragments, of which only a few are in flight at
// a time. Small messages overtake the fragments, so that a snapshot for a joining node does not
// delay acknowledgements. Small messages stay in order.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <string>

#include "clusterd/codec/wire.h"
#include "clusterd/ports/group.h"

namespace clusterd {

class Outbox {
 public:
  static constexpr std::size_t kMaxWaiting = 8192;                    // small messages
  static constexpr std::size_t kMaxWaitingBytes = 256 * 1024 * 1024;  // small and large messages
  static constexpr std::uint32_t kMaxFragmentsInFlight = 4;

  enum class Content : std::uint8_t { snapshot, other };

  Outbox(Group& group, Incarnation self) : group_(group), self_(self) {}

  // Queues a message. Returns false if the queue is full, which means that the group has been
  // blocked for so long that the daemon should exit.
  // A snapshot replaces the earlier snapshots of which no fragment has been sent.
  [[nodiscard]] bool send(std::string bytes, Content content = Content::other);
  // Sends as much as the group accepts now.
  void pump();
  void on_writable();
  // Reports that one of this daemon's fragments was delivered.
  void on_own_fragment();
  // Discards all unsent messages at a view change. The controller proposes them again if needed.
  void drop_all();

  [[nodiscard]] bool empty() const { return small_.empty() && large_.empty(); }
  [[nodiscard]] std::size_t waiting() const { return small_.size() + large_.size(); }
  // Returns whether fragments of a snapshot are waiting.
  [[nodiscard]] bool has_snapshot() const;

 private:
  struct Large {
    std::uint64_t value = 0;
    std::string bytes;
    std::uint32_t next = 0;
    std::uint32_t total = 0;
    Content content = Content::other;
  };

  // Returns false if the group is blocked, and true if the bytes were sent or the connection
  // failed.
  bool try_send(std::string_view bytes);
  bool send_fragment(Large& large);

  Group& group_;
  Incarnation self_;
  std::deque<std::string> small_;
  std::deque<Large> large_;
  std::size_t waiting_bytes_ = 0;
  std::uint64_t next_value_ = 1;
  std::uint32_t in_flight_ = 0;
  bool blocked_ = false;
};

}  // namespace clusterd
