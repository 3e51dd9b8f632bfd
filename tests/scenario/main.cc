// Runs scenario files.
//
//   scenario_tests FILE...                 checks expectations and timelines
//   scenario_tests --expectations FILE...  checks only expectations
//   scenario_tests --other-seeds FILE...   checks expectations with further seeds as well
//   scenario_tests --print FILE...         prints the timeline and continues after failures
//
// With CLUSTERD_REWRITE=1, the first form rewrites the timeline of each passing scenario that has
// the `timeline` directive, and removes it from the others.
#include <cstdlib>
#include <fstream>
#include <sstream>
#include <string>

#include "tests/scenario/player.h"

namespace {

using clusterd::scenario::Played;
using clusterd::scenario::Player;

std::string read(const char* file) {
  std::ifstream in(file);
  std::ostringstream text;
  text << in.rdbuf();
  return text.str();
}

std::vector<std::string> lines_of(const std::string& text) {
  std::vector<std::string> lines;
  std::istringstream in(text);
  for (std::string line; std::getline(in, line);) lines.push_back(line);
  return lines;
}

// Prints a few lines of both texts, starting at their first difference.
void print_difference(const char* file, const std::string& expected, const std::string& actual) {
  constexpr std::size_t kShown = 12;
  const auto old_lines = lines_of(expected);
  const auto new_lines = lines_of(actual);
  std::size_t at = 0;
  while (at < old_lines.size() && at < new_lines.size() && old_lines[at] == new_lines[at]) ++at;
  fmt::print("{}:{}: the timeline differs; set CLUSTERD_REWRITE=1 to rewrite it\n", file, at + 1);
  for (std::size_t i = at; i < old_lines.size() && i < at + kShown; ++i) {
    fmt::print("- {}\n", old_lines[i]);
  }
  for (std::size_t i = at; i < new_lines.size() && i < at + kShown; ++i) {
    fmt::print("+ {}\n", new_lines[i]);
  }
}

bool check_timeline(const char* file, const std::string& text, const Played& played) {
  if (played.text == text) return true;
  const char* rewrite = std::getenv("CLUSTERD_REWRITE");
  if (rewrite == nullptr || std::string(rewrite) != "1") {
    if (played.keeps_timeline) print_difference(file, text, played.text);
    return !played.keeps_timeline;
  }
  std::ofstream out(file);
  out << played.text;
  out.close();
  if (!out) fmt::print("{}: cannot be written\n", file);
  return static_cast<bool>(out);
}

// Checks that the expectations do not depend on the random delays of one seed.
bool check_other_seeds(const char* file, const std::string& text) {
  constexpr std::uint64_t kLastSeed = 12;
  for (std::uint64_t seed = 2; seed <= kLastSeed; ++seed) {
    const Played played = Player(Player::Mode::test, seed).play(text);
    if (played.failures.empty()) continue;
    fmt::print("{}: with `cluster seed={}`: {}\n", file, seed, played.failures.front());
    return false;
  }
  return true;
}

bool run_file(const char* file, const std::string& option) {
  const std::string text = read(file);
  if (text.empty()) {
    fmt::print("{}: cannot be read, or is empty\n", file);
    return false;
  }
  if (option == "--print") {
    const Played played = Player(Player::Mode::print).play(text);
    fmt::print("{}", played.text);
    return played.failures.empty();
  }
  const Played played = Player(Player::Mode::test).play(text);
  if (!played.failures.empty()) {
    fmt::print("{0}: {1}\nTo see its timeline, run: scenario_tests --print {0}\n", file,
               played.failures.front());
    return false;
  }
  if (option == "--other-seeds") return check_other_seeds(file, text);
  return option == "--expectations" || check_timeline(file, text, played);
}

}  // namespace

int main(int argc, char** argv) {
  std::string option = argc > 1 ? argv[1] : "";
  if (option != "--expectations" && option != "--other-seeds" && option != "--print") option = "";
  const int first = option.empty() ? 1 : 2;
  int failed = 0;
  for (int i = first; i < argc; ++i) failed += run_file(argv[i], option) ? 0 : 1;
  if (option != "--print") fmt::print("{} of {} scenarios failed\n", failed, argc - first);
  return failed == 0 && argc > first ? 0 : 1;
}
