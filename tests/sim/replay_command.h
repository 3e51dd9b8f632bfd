// The command-line options of clusterd-sim for recording and replay.
#pragma once

#include <CLI/CLI.hpp>
#include <string>
#include <vector>

#include "tests/sim/replay.h"
#include "tests/sim/run.h"

namespace clusterd::sim {

// Reads a file, or all *.rec files of a directory in name order. Throws std::runtime_error.
[[nodiscard]] std::vector<RecordedFile> read_recording(const std::string& path);
void write_file(const std::string& path, const std::string& bytes);

class ReplayCommand {
 public:
  // Exit codes.
  static constexpr int kDiffers = 1;
  static constexpr int kUnreadable = 2;

  void add_to(CLI::App& app);
  // Returns whether only a replay was requested. run() performs it and returns the exit code.
  [[nodiscard]] bool alone() const { return !path_.empty(); }
  [[nodiscard]] int run() const;

  // Returns whether the simulation must record its daemons.
  [[nodiscard]] bool records() const { return check_ || !folder_.empty(); }
  // Writes and replays the recordings of a run. A difference becomes the run's violation.
  void take(std::uint64_t seed, RunResult& result);
  // Returns the totals of all runs, or an empty string if nothing was recorded.
  [[nodiscard]] std::string summary() const;

 private:
  std::string path_;
  ReplayOptions options_;
  std::string cut_;
  bool check_ = false;
  std::string folder_;
  std::uint64_t steps_ = 0;
  std::uint64_t segments_ = 0;
  std::uint64_t bytes_ = 0;
};

}  // namespace clusterd::sim
