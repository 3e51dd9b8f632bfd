#include "clusterd/adapters/host/libvirt_port.h"

#include <fstream>

#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace libvirt_port_test {

using namespace clusterd;

TEST_CASE("libvirt port: a limit that unauthenticated clients can use up is found") {
  const test::TemporaryFolder folder;
  const auto limit_in = [path = folder.path + "/libvirtd.conf"](const char* settings) {
    std::ofstream(path) << settings;
    return host::shared_client_limit(path).value_or("none");
  };
  CHECK(limit_in("#max_clients = 5\n") == "none");
  CHECK(limit_in("max_clients = 200\n") == "max_clients");
  CHECK(limit_in("auth_tls = \"sasl\"\n") == "max_anonymous_clients");
  CHECK(limit_in("auth_tls = \"sasl\"\nmax_anonymous_clients = 512\n") == "none");
}

}  // namespace libvirt_port_test
