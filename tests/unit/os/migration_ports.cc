#include "clusterd/os/migration_ports.h"

#include <fstream>

#include "tests/support/temporary_folder.h"

namespace migration_ports_test {

using clusterd::read_migration_ports;

TEST_CASE("migration ports: the ports are those of qemu.conf, or libvirt's defaults") {
  const clusterd::test::TemporaryFolder folder;
  const std::string file = folder.path + "/qemu.conf";
  CHECK(read_migration_ports(file).min == 49152);
  std::ofstream(file) << "#migration_port_min = 1\nmigration_port_max = 49500 # more guests\n";
  CHECK(read_migration_ports(file).min == 49152);
  CHECK(read_migration_ports(file).max == 49500);
  std::ofstream(file) << "migration_port_min=40000\n";
  CHECK(read_migration_ports(file).min == 40000);
  CHECK(read_migration_ports(file).max == 49215);
}

}  // namespace migration_ports_test
