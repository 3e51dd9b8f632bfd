#include "clusterd/os/mounts.h"

#include <sys/sysmacros.h>

#include <sstream>

#include "tests/support/catch.h"

namespace mounts_test {

TEST_CASE("File systems of one server count as the same storage") {
  const auto beside = [](std::uint64_t device) {
    std::istringstream table(
        "22 1 254:0 / / rw shared:1 - ext4 /dev/vda rw\n"
        "23 22 254:16 / /data rw - ext4 /dev/vdb rw\n"
        "30 22 0:50 / /vms rw shared:7 master:2 - nfs4 nas:/vms rw\n"
        "31 22 0:51 / /backup rw - cifs //nas/backup rw\n"
        "32 22 0:52 / /far rw - nfs4 other:/backup rw\n");
    return clusterd::file_systems_beside(device, table);
  };
  using Devices = std::set<std::uint64_t>;
  CHECK(beside(makedev(254, 0)) == Devices{makedev(254, 0)});
  CHECK(beside(makedev(0, 51)) == Devices{makedev(0, 50), makedev(0, 51)});
  CHECK(beside(makedev(0, 52)) == Devices{makedev(0, 52)});
}

}  // namespace mounts_test
