// Tests the conditions of the reset in software. They only read, and the reset is not linked here.
#include "fencing/watchdog/software_reset.h"

#include <sys/stat.h>

#include <filesystem>
#include <fstream>
#include <string>

#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::watchdog::software_reset_test {
namespace {

// Describes a character device in a sysfs of the test.
void list_device(const std::string& sysfs, const std::string& number, const std::string& subsystem,
                 const std::string& state) {
  const std::string entry = sysfs + "/dev/char/" + number;
  std::filesystem::create_directories(entry);
  std::filesystem::create_symlink("../../class/" + subsystem, entry + "/subsystem");
  std::ofstream(entry + "/state") << state << '\n';
}

}  // namespace

TEST_CASE("software reset: only a character device that is an active watchdog allows it") {
  const test::TemporaryFolder sysfs;
  const std::string subsystem = GENERATE("watchdog", "mem");
  const std::string state = GENERATE("active", "inactive");
  CHECK_FALSE(require_running_watchdog("/dev/null", sysfs.path).ok());
  list_device(sysfs.path, "1:3", subsystem, state);
  CHECK(require_running_watchdog("/dev/null", sysfs.path).ok() ==
        (subsystem == "watchdog" && state == "active"));
}

TEST_CASE("software reset: a FIFO or a file never allows it") {
  const test::TemporaryFolder folder;
  list_device(folder.path, "0:0", "watchdog", "active");
  REQUIRE(mkfifo((folder.path + "/fifo").c_str(), 0600) == 0);
  std::ofstream(folder.path + "/file") << '\n';
  for (const char* name : {"/fifo", "/file", "/missing"}) {
    CHECK_FALSE(require_running_watchdog(folder.path + name, folder.path).ok());
  }
}

TEST_CASE("software reset: only the initial PID namespace allows it") {
  const test::TemporaryFolder folder;
  std::filesystem::create_symlink("pid:[4026531836]", folder.path + "/host");
  std::filesystem::create_symlink("pid:[4026532201]", folder.path + "/container");
  CHECK(require_initial_pid_namespace(folder.path + "/host").ok());
  CHECK_FALSE(require_initial_pid_namespace(folder.path + "/container").ok());
  CHECK_FALSE(require_initial_pid_namespace(folder.path + "/missing").ok());
}

}  // namespace clusterd::watchdog::software_reset_test
