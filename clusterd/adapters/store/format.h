// Encodes and validates the files of a FileStore.
//
// snapshot        magic, generation, length, digest of these and the payload, payload
// log-GENERATION
//   block 0       magic, generation, digest
//   blocks 1, 2   the acknowledged position, written alternately so that one is always complete
//   remainder     records, as frames (base/frames.h) whose digest chain starts at block 0's digest
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "clusterd/base/frames.h"
#include "clusterd/base/strong_id.h"
#include "clusterd/model/limits.h"

namespace clusterd::store {

// Identifies the snapshot that a log continues. Each install increments it.
using StoreGeneration = StrongId<struct StoreGenerationTag>;

using LogEnd = FrameEnd;

inline constexpr std::size_t kLogBlock = 4096;
inline constexpr std::size_t kLogStart = 3 * kLogBlock;
// A record is a sender's node id and a message. Every message that a daemon accepts must fit.
inline constexpr std::size_t kMaxRecord = sizeof(std::uint32_t) + limits::kMessage;

struct Damage {
  std::string what;
};

struct SnapshotFile {
  StoreGeneration generation;
  std::string payload;
};
[[nodiscard]] std::string encode_snapshot(StoreGeneration generation, std::string_view payload);
[[nodiscard]] std::variant<SnapshotFile, Damage> parse_snapshot(std::string_view bytes);

[[nodiscard]] std::string log_name(StoreGeneration generation);

// Returns a log without records, with its end as the acknowledged position.
[[nodiscard]] std::string encode_empty_log(StoreGeneration generation);
[[nodiscard]] LogEnd empty_log_end(StoreGeneration generation);

// These return the bytes of an acknowledged position, which declares the log durable up to `end`,
// and their offset in the file. `turn` increases by one with each write and selects the block.
[[nodiscard]] std::string encode_position(StoreGeneration generation, std::uint64_t turn,
                                          const LogEnd& end);
[[nodiscard]] std::uint64_t position_offset(std::uint64_t turn);

struct LogFile {
  std::vector<std::string> records;
  LogEnd end;                      // after the last complete record; the rest is a torn tail
  std::uint64_t turn = 0;          // of the newest acknowledged position
  std::uint64_t acknowledged = 0;  // the offset of that position
};
// Returns Damage if acknowledged data is missing or invalid.
[[nodiscard]] std::variant<LogFile, Damage> parse_log(std::string_view bytes,
                                                      StoreGeneration generation);

}  // namespace clusterd::store
