// Reassembly joins the fragments of large messages.
//
// A message is delivered at the position of its last fragment. A view change discards incomplete
// messages. All members receive the same fragments, and the limits depend only on those, so all
// members drop the same messages.
#pragma once

#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <variant>

#include "clusterd/codec/wire.h"
#include "clusterd/model/event.h"

namespace clusterd {

class Reassembly {
 public:
  // The total size of the incomplete messages of all senders.
  static constexpr std::size_t kMaxBytes = 256 * 1024 * 1024;
  // Incomplete messages per sender: a snapshot, a configuration change, and a margin.
  static constexpr std::size_t kMaxIncompletePerSender = 4;

  struct Incomplete {};
  struct Rejected {
    std::string reason;
  };
  using Outcome = std::variant<Incomplete, std::string, Rejected>;

  // Returns the whole message for its last fragment. A rejected fragment discards its message.
  [[nodiscard]] Outcome add(GroupMember sender, Fragment fragment);
  // Discards all incomplete messages. Call it at each view change.
  void reset();

  [[nodiscard]] std::size_t bytes() const { return bytes_; }

 private:
  struct Key {
    GroupMember sender;
    Incarnation incarnation;
    std::uint64_t value = 0;
    friend auto operator<=>(const Key&, const Key&) = default;
  };
  struct Partial {
    std::uint32_t total = 0;
    std::uint32_t next = 0;
    std::string bytes;
  };

  void drop(std::map<Key, Partial>::iterator partial);

  std::map<Key, Partial> partials_;
  std::size_t bytes_ = 0;
};

}  // namespace clusterd
