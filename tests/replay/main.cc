// replay_tests FILE.rec... replays recorded incidents. The effects must be identical to the
// recorded ones, and the timeline must equal FILE.txt. CLUSTERD_REWRITE=1 accepts this version's
// decisions and rewrites both files; review the difference in FILE.txt.
#include <fmt/core.h>

#include <cstdlib>
#include <stdexcept>
#include <string>

#include "tests/sim/replay_command.h"

namespace {

using namespace clusterd::sim;

// Rewrites the recording with this version's decisions and encoding. Returns any error.
std::string rewritten(const std::string& file) {
  ReplayOptions options;
  options.cut = true;
  const Replayed done = replay(read_recording(file), options);
  if (done.problem.empty()) write_file(file, done.cut);
  return done.problem;
}

// Describes the first mismatch. Returns an empty string if there is none.
std::string check(const std::string& file, bool rewrite) {
  if (rewrite) {
    if (std::string problem = rewritten(file); !problem.empty()) return problem;
  }
  std::string timeline;
  ReplayOptions options;
  options.print = [&](const std::string& line) { timeline += line + "\n"; };
  const Replayed done = replay(read_recording(file), options);
  if (!done.problem.empty()) return done.problem;
  if (!done.differences.empty()) return done.differences.front();
  const std::string timeline_file = file.substr(0, file.rfind('.')) + ".txt";
  if (rewrite) write_file(timeline_file, timeline);
  const bool same = read_recording(timeline_file).front().bytes == timeline;
  return same ? "" : timeline_file + " differs from this version's timeline";
}

}  // namespace

int main(int argc, char** argv) {
  const char* set = std::getenv("CLUSTERD_REWRITE");
  const bool rewrite = set != nullptr && std::string(set) == "1";
  int failed = 0;
  for (int i = 1; i < argc; ++i) {
    try {
      const std::string problem = check(argv[i], rewrite);
      if (problem.empty()) continue;
      fmt::print("{}\nSet CLUSTERD_REWRITE=1 to accept the change.\n", problem);
    } catch (const std::exception& error) {
      fmt::print("{}\n", error.what());
    }
    ++failed;
  }
  fmt::print("{} of {} recordings failed\n", failed, argc - 1);
  return failed == 0 && argc > 1 ? 0 : 1;
}
