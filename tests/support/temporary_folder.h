// A directory that is removed with its contents on destruction.
#pragma once

#include <stdlib.h>

#include <filesystem>
#include <string>

#include "tests/support/catch.h"

namespace clusterd::test {

struct TemporaryFolder {
  explicit TemporaryFolder(const std::string& parent = "/tmp") : path(parent + "/clusterd-XXXXXX") {
    REQUIRE(::mkdtemp(path.data()) != nullptr);
  }
  ~TemporaryFolder() { std::filesystem::remove_all(path); }
  TemporaryFolder(const TemporaryFolder&) = delete;
  TemporaryFolder& operator=(const TemporaryFolder&) = delete;

  std::string path;
};

}  // namespace clusterd::test
