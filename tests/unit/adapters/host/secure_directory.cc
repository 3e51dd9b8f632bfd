#include "clusterd/adapters/host/secure_directory.h"

#include <sys/stat.h>
#include <unistd.h>

#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace secure_directory_test {

using namespace clusterd;

TEST_CASE("secure directory: it belongs to root and has the given mode, whatever it was before") {
  const test::TemporaryFolder parent;
  const std::string path = parent.path + "/run";
  if (GENERATE(false, true)) {
    REQUIRE(::mkdir(path.c_str(), 0) == 0);
    REQUIRE(::chown(path.c_str(), 65534, 65534) == 0);
    REQUIRE(::chmod(path.c_str(), 01777) == 0);
  }
  REQUIRE(host::secure_directory(path, 0755).ok());
  struct stat found {};
  REQUIRE(::stat(path.c_str(), &found) == 0);
  CHECK(found.st_uid == 0);
  CHECK((found.st_mode & ALLPERMS) == 0755);
  CHECK_FALSE(host::secure_directory(parent.path + "/missing/run", 0755).ok());
}

}  // namespace secure_directory_test
