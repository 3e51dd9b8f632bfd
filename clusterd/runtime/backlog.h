// Backlog keeps the newest log records of a relay, so that a satellite that has missed only a few
// needs no snapshot. A position includes a hash of all earlier entries, so a satellite with another
// history never finds its position here.
#pragma once

#include <cstddef>
#include <deque>
#include <optional>
#include <vector>

#include "clusterd/model/cluster/membership.h"
#include "clusterd/ports/satellite_links.h"

namespace clusterd {

class Backlog {
 public:
  static constexpr std::size_t kMaxRecords = 16384;
  static constexpr std::size_t kMaxBytes = 32 * 1024 * 1024;

  // Adds the record that leads from `before` to `after`.
  void append(const Position& before, const Position& after, LinkFrame record);
  // Makes `current` the last position. Discards all records if they lead elsewhere, as they do
  // after the relay has received a snapshot.
  void end_at(const Position& current);
  // Discards the oldest records beyond the limits.
  void trim();

  [[nodiscard]] bool contains(const Position& position) const {
    return offset(position).has_value();
  }
  // Returns the records after `position`, oldest first, or nullopt unless contains() holds.
  [[nodiscard]] std::optional<std::vector<LinkFrame>> after(const Position& position) const;

 private:
  struct Entry {
    Position before;
    LinkFrame record;
  };

  [[nodiscard]] std::optional<std::size_t> offset(const Position& position) const;

  std::deque<Entry> entries_;
  Position end_;
  std::size_t bytes_ = 0;
};

}  // namespace clusterd
