#include "clusterd/config/guest_network.h"

#include "clusterd/config/volume_orders.h"
#include "clusterd/notices/guest.h"
#include "tests/support/guest_cases.h"

namespace guest_network_test {

using namespace clusterd;
using namespace clusterd::config;
using Notices = std::vector<Notice>;

TEST_CASE("guest network: the seed has the configurations that cloud-init was checked with") {
  for (const auto& one : test::guest_cases("networks")) {
    YAML::Node declared = one.second["declared"];
    declared.SetStyle(YAML::EmitterStyle::Flow);
    const VmHardware hardware = test::guest_hardware("networks: " + YAML::Dump(declared));
    CHECK(seed_files("web", hardware).at("network-config") == one.second["config"].Scalar());
  }
}

TEST_CASE("guest network: an address must be that of one host") {
  const auto problems = [](const char* text) { return check_guest_addresses({.address = {text}}); };
  for (const char* text : {"192.0.2.1/24", "192.0.2.0/31", "192.0.2.255/32", "192.0.2.255/23",
                           "2001:db8::/64", "fe80::2/64"}) {
    CHECK(problems(text).empty());
  }
  for (const char* text : {"192.0.2.0/24", "192.0.2.255/24", "192.0.2.7/30"}) {
    CHECK(problems(text) == Notices{notice::guest_address_reserved(text)});
  }
  for (const char* text : {"0.0.0.0/8", "127.0.0.2/8", "224.0.0.5/24", "192.0.2.1/0", "::1/128",
                           "ff02::1/64", "2001:db8::1/0", "::ffff:192.0.2.1/24"}) {
    CHECK(problems(text) == Notices{notice::guest_address_unusable(text)});
  }
}

TEST_CASE("guest network: a gateway must be another host of an IP version that the guest has") {
  const auto problems = [](const char* text) {
    return check_guest_gateways({.address = {"192.0.2.10/24"}, .gateway = {text}});
  };
  for (const char* text : {"192.0.2.1", "198.51.100.255", "169.254.1.1"}) {
    CHECK(problems(text).empty());
  }
  for (const char* text : {"192.0.2.10", "192.0.2.255", "0.0.0.0", "127.0.0.1"}) {
    CHECK(problems(text) == Notices{notice::guest_gateway_unusable(text)});
  }
  CHECK(problems("fe80::1") == Notices{notice::guest_gateway_family("fe80::1")});
}

}  // namespace guest_network_test
