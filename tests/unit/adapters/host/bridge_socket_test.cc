// Sends frames over the loopback interface, which delivers them before the call returns.
#include "clusterd/adapters/host/bridge_socket.h"

#include <unistd.h>

#include "tests/support/catch.h"

namespace bridge_socket_test {

using namespace clusterd::host;

TEST_CASE("bridge socket: only authentic frames are received, and a flood is reported") {
  const unsigned loopback = interface_index("lo");
  CHECK(interface_index("absent0") == 0);
  const auto own = BridgeSocket::open(loopback, "secret");
  if (::geteuid() != 0 && !own) return;  // it requires CAP_NET_RAW
  const auto guest = BridgeSocket::open(loopback, "guess");
  REQUIRE((own && guest));
  CHECK(guest.value().broadcast("forged"));
  CHECK(own.value().broadcast("authentic"));
  const auto received = own.value().receive();
  CHECK(received.payloads == std::vector<std::string>{"authentic"});
  CHECK_FALSE(received.overloaded);

  for (int count = 0; count < 8000; ++count) guest.value().broadcast("forged");
  CHECK(own.value().receive().overloaded);
  CHECK_FALSE(own.value().receive().overloaded);
}

}  // namespace bridge_socket_test
