// Reads the samples of all releases from tests/formats/VERSION (docs/reference/compatibility.md).
//
// With CLUSTERD_NEW_RELEASE=VERSION in the environment, each test first stores its samples for that
// version. It fails if they exist, because the samples of a release must not change.
#pragma once

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <set>
#include <string>
#include <vector>

#include "tests/support/catch.h"
#include "tests/support/source_file.h"

namespace clusterd::test {

using SampleLines = std::set<std::string>;

struct ReleaseSamples {
  std::string path;
  SampleLines lines;
};

// Returns the file `name` of each release. `current` is its content for a new release. Fails the
// test if there is no release, or if a release lacks the file.
inline std::vector<ReleaseSamples> released(const std::string& name, const SampleLines& current) {
  const std::filesystem::path root = source_file("tests/formats");
  if (const char* version = std::getenv("CLUSTERD_NEW_RELEASE")) {
    const std::filesystem::path path = root / version / name;
    if (std::filesystem::exists(path)) FAIL(path << " exists, and must not be replaced");
    std::filesystem::create_directories(path.parent_path());
    std::ofstream out(path);
    for (const std::string& line : current) out << line << '\n';
    REQUIRE(out.flush().good());
  }
  REQUIRE(std::filesystem::is_directory(root / "0.1.0"));
  std::vector<ReleaseSamples> all;
  for (const auto& folder : std::filesystem::directory_iterator(root)) {
    ReleaseSamples release{folder.path() / name, {}};
    std::ifstream in(release.path);
    for (std::string line; std::getline(in, line);) release.lines.insert(line);
    if (release.lines.empty()) FAIL(release.path << " is missing or empty");
    all.push_back(std::move(release));
  }
  return all;
}

// Returns the lines of `old` that `current` lacks.
inline SampleLines lost_lines(const SampleLines& old, const SampleLines& current) {
  SampleLines lost;
  for (const std::string& line : old) {
    if (!current.contains(line)) lost.insert(line);
  }
  return lost;
}

// Checks that `current` has every line of the file `name` of each release. A release that lacks a
// nonempty `version` line has declared another protocol, and is not compared.
inline void check_kept(const std::string& name, SampleLines current,
                       const std::string& version = {}) {
  if (!version.empty()) current.insert(version);
  for (const ReleaseSamples& release : released(name, current)) {
    if (!version.empty() && !release.lines.contains(version)) continue;
    INFO(release.path << " has lines that no longer hold; see docs/reference/compatibility.md");
    CHECK(lost_lines(release.lines, current) == SampleLines{});
  }
}

}  // namespace clusterd::test
