#include "clusterd/adapters/host/sleep.h"

#include <filesystem>
#include <fstream>

#include "tests/support/catch.h"
#include "tests/support/source_file.h"
#include "tests/support/temporary_folder.h"

namespace sleep_test {

using namespace clusterd;
using namespace clusterd::host;

TEST_CASE("sleep: the package disables suspend, and one unmasked target enables it again") {
  const test::TemporaryFolder host;
  std::filesystem::create_directories(host.path + "/run/systemd/system");
  std::filesystem::create_directories(host.path + "/sys/power");
  std::ofstream(host.path + "/sys/power/state") << "freeze mem disk\n";
  CHECK(may_sleep(host.path));
  std::ifstream links(test::source_file("etc/tmpfiles.d/clusterd.conf"));
  std::string last;
  for (std::string line; std::getline(links, line);) {
    if (!line.starts_with("L+ ")) continue;
    last = host.path + line.substr(3, line.find(' ', 3) - 3);
    std::filesystem::create_symlink("/dev/null", last);
  }
  CHECK_FALSE(may_sleep(host.path));
  std::filesystem::remove(last);
  CHECK(may_sleep(host.path));
  std::ofstream(host.path + "/sys/power/state") << "\n";  // the kernel supports no sleep state
  CHECK_FALSE(may_sleep(host.path));
}

}  // namespace sleep_test
