#include "clusterd/base/ip_address.h"
#include "tests/support/catch.h"

namespace ip_address_test {

using namespace clusterd;

TEST_CASE("ip address: all spellings of an address are equal, and ambiguous ones are invalid") {
  CHECK(IpAddress::parse("::ffff:10.0.0.1") == IpAddress::parse("10.0.0.1"));
  CHECK(IpAddress::parse("0:0:0:0:0:FFFF:a00:1").value().str() == "10.0.0.1");
  CHECK(IpAddress::parse("FD00:0::01").value().str() == "fd00::1");
  for (const char* text : {"", "bmc", "010.0.0.1", "0xa.0.0.1", "10.1", "167772161", "10.0.0.1 ",
                           "10.0.0.1@bmc", "fd00::1%eth0", "[fd00::1]", "10.0.0.1/24"}) {
    INFO(text);
    CHECK_FALSE(IpAddress::parse(text));
  }
  CHECK_FALSE(IpAddress::parse(std::string_view("10.0.0.1\0x", 10)));
}

TEST_CASE("ip address: a network contains the addresses of its family that have its prefix") {
  const auto contains = [](const char* network, const char* address) {
    return IpNetwork::parse(network).value().contains(IpAddress::parse(address).value());
  };
  CHECK(contains("10.0.2.0/23", "10.0.3.255"));
  CHECK_FALSE(contains("10.0.2.0/23", "10.0.4.0"));
  CHECK_FALSE(contains("10.0.2.0/23", "10.0.1.255"));
  CHECK(contains("10.0.0.7", "::ffff:10.0.0.7"));
  CHECK(contains("fd00::/64", "fd00::1"));
  CHECK(contains("0.0.0.0/0", "192.0.2.1"));
  CHECK_FALSE(contains("0.0.0.0/0", "fd00::1"));
  CHECK_FALSE(contains("::/0", "192.0.2.1"));
  for (const char* text : {"10.0.0.1/24", "10.0.0.0/33", "10.0.0.0/", "10.0.0.0/-1", "/8",
                           "10.0.0.0/8x", "fd00::/129", "lan/24"}) {
    INFO(text);
    CHECK_FALSE(IpNetwork::parse(text));
  }
}

}  // namespace ip_address_test
