// Replays a recording and compares the effects of each step with the recorded ones.
//
// The same program produces identical effects. A difference means that the recording is from
// another version, that the daemon's memory was corrupted, or that the engine is not deterministic.
#pragma once

#include <cstdint>
#include <functional>
#include <limits>
#include <string>
#include <vector>

namespace clusterd::sim {

struct RecordedFile {
  std::string name;  // used in messages
  std::string bytes;
};

struct ReplayOptions {
  // Receives each line of the timeline. May be empty.
  std::function<void(const std::string& line)> print;
  bool every_step = false;  // also prints steps that only log and acknowledge entries
  // The steps to print, counted from 1. Steps outside the range are still replayed.
  std::uint64_t from = 1;
  std::uint64_t to = std::numeric_limits<std::uint64_t>::max();
  bool cut = false;  // extracts the steps in the range as one segment
};

struct Replayed {
  std::string problem;  // why the replay stopped early; empty if it reached the end
  std::vector<std::string> warnings;
  std::vector<std::string> differences;  // the first steps whose effects differ
  std::uint64_t steps = 0;
  std::string cut;  // covers only the first daemon in the range, with this replay's digests

  [[nodiscard]] bool equal() const { return problem.empty() && differences.empty(); }
};

// Replays segments in the order of their recording. They may come from several successive daemons.
// At each checkpoint, the replayed state is compared with the checkpoint and then replaced by it.
[[nodiscard]] Replayed replay(const std::vector<RecordedFile>& files, const ReplayOptions& options);

[[nodiscard]] const char* product_version();

}  // namespace clusterd::sim
