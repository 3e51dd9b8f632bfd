#include "clusterd/os/file.h"

#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd {

TEST_CASE("file: only a missing directory can count as empty") {
  const test::TemporaryFolder folder;
  REQUIRE(write_file(folder.path + "/a", "", ::fsync).ok());
  CHECK(list_directory(folder.path).value() == std::vector<std::string>{"a"});
  CHECK(!list_directory(folder.path + "/b").ok());
  CHECK(list_directory(folder.path + "/b", IfMissing::empty).value().empty());
  CHECK(!list_directory(folder.path + "/a", IfMissing::empty).ok());
}

}  // namespace clusterd
