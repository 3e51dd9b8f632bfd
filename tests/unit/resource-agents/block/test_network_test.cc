// Runs the real dnsmasq in network namespaces of the test. Needs root.
#include "resource-agents/block/copy/test_network.h"

#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include <array>

#include "clusterd/os/tool.h"
#include "tests/support/catch.h"
#include "tests/support/child_processes.h"

namespace clusterd::block::test_network_test {
namespace {

bool succeeds_in(TestNetwork& network, const std::vector<std::string>& command) {
  bool succeeded = false;
  network.inside([&] {
    const auto ran = run_tool(command, Duration(60'000), ToolStderr::captured);
    succeeded = ran && ran.value().succeeded;
  });
  return succeeded;
}

// Broadcasts DHCPDISCOVER on the bridge until an offer arrives. Returns the last byte of its
// address, or 0.
int discover_address(TestNetwork& network) {
  Descriptor client;
  network.inside([&] { client.reset(::socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0)); });
  const int on = 1;
  sockaddr_in address{.sin_family = AF_INET, .sin_port = htons(68)};
  const auto* generic = reinterpret_cast<const sockaddr*>(&address);
  REQUIRE(::setsockopt(client.get(), SOL_SOCKET, SO_BROADCAST, &on, sizeof on) == 0);
  REQUIRE(::setsockopt(client.get(), SOL_SOCKET, SO_BINDTODEVICE, "test0", 5) == 0);
  REQUIRE(::bind(client.get(), generic, sizeof address) == 0);
  address = {.sin_family = AF_INET, .sin_port = htons(67), .sin_addr = {INADDR_BROADCAST}};
  std::array<std::uint8_t, 576> packet{1, 1, 6};  // a request from Ethernet (RFC 2131)
  packet[28] = 2;                                 // the first byte of the client's MAC address
  const std::array<std::uint8_t, 8> options{99, 130, 83, 99, 53, 1, 1, 255};
  std::ranges::copy(options, packet.begin() + 236);
  pollfd offer{client.get(), POLLIN, 0};
  for (int round = 0; round < 300 && network.dhcp_problem().empty(); ++round) {
    REQUIRE(::sendto(client.get(), packet.data(), packet.size(), 0, generic, sizeof address) > 0);
    if (::poll(&offer, 1, 100) != 1) continue;
    return ::recv(client.get(), packet.data(), packet.size(), 0) > 19 ? packet[19] : 0;
  }
  return 0;
}

TEST_CASE("The DHCP server of a test offers an address, and cannot reach another network") {
  TestNetwork network(TestNetwork::Ports::isolated);
  REQUIRE(network.create(IpAddress::parse("192.0.2.77")));
  const int offered = discover_address(network);
  INFO(network.dhcp_problem());
  REQUIRE(offered == 77);
  const auto server = test::unprivileged_child("dnsmasq");
  REQUIRE(server);
  const std::string user = test::process_status(*server, "Uid");
  CHECK(user != "65534");
  std::string capabilities = "-all";
  const auto permitted = std::stoull(test::process_status(*server, "CapPrm"), nullptr, 16);
  for (unsigned number = 0; number < 64; ++number) {
    if ((permitted >> number) % 2 == 1) capabilities += ",+cap_" + std::to_string(number);
  }

  TestNetwork other(TestNetwork::Ports::isolated);  // stands for the host's network
  REQUIRE(other.create(std::nullopt));
  std::string target;
  other.inside([&] { target = std::to_string(::gettid()); });
  const auto as_server = [&](std::vector<std::string> command) {
    command.insert(command.begin(), {"setpriv", "--reuid=" + user, "--inh-caps=" + capabilities,
                                     "--ambient-caps=" + capabilities});
    return command;
  };
  const std::vector<std::string> escape{"ip",   "link", "add", "in",    "type", "veth",
                                        "peer", "name", "out", "netns", target};
  REQUIRE(succeeds_in(network, as_server({"ip", "link", "show"})));
  CHECK_FALSE(succeeds_in(network, as_server(escape)));
  CHECK(succeeds_in(network, escape));
}

}  // namespace
}  // namespace clusterd::block::test_network_test
