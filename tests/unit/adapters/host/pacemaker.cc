#include "clusterd/adapters/host/pacemaker.h"

#include <filesystem>
#include <fstream>

#include "clusterd/adapters/host/systemd_units.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace pacemaker_host_test {

using namespace clusterd;
using namespace clusterd::host;

TEST_CASE("pacemaker: only a live process of root outside a container counts") {
  const test::TemporaryFolder host;
  CHECK_FALSE(is_pacemaker_running(host.path));
  std::filesystem::create_directories(host.path + "/proc/7");
  const auto counts = [&](const char* name, const char* state, int user, const char* pids) {
    std::ofstream(host.path + "/proc/7/comm") << name << "\n";
    std::ofstream(host.path + "/proc/7/status")
        << "State:\t" << state << "\nUid:\t" << user << "\t0\t0\t0\nNSpid:\t" << pids << "\n";
    return is_pacemaker_running(host.path);
  };
  CHECK(counts("pacemakerd", "S", 0, "7"));
  CHECK(counts("pacemaker-execd", "S", 0, "7"));
  CHECK_FALSE(counts("corosync", "S", 0, "7"));
  CHECK_FALSE(counts("pacemakerd", "Z", 0, "7"));
  CHECK_FALSE(counts("pacemakerd", "S", 1000, "7"));
  CHECK_FALSE(counts("pacemakerd", "S", 0, "7\t1"));
}

TEST_CASE("pacemaker: an enabled unit starts at boot unless it is masked") {
  const test::TemporaryFolder host;
  const std::string units = host.path + "/etc/systemd/system/";
  const std::string unit = "pacemaker.service";
  std::filesystem::create_directories(units + "multi-user.target.wants");
  CHECK_FALSE(unit_starts_at_boot(unit, host.path));
  std::filesystem::create_symlink("/lib/systemd/system/" + unit,
                                  units + "multi-user.target.wants/" + unit);
  CHECK(unit_starts_at_boot(unit, host.path));
  std::filesystem::create_symlink("/dev/null", units + unit);
  CHECK_FALSE(unit_starts_at_boot(unit, host.path));
}

}  // namespace pacemaker_host_test
