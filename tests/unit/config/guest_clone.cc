#include "clusterd/config/guest_clone.h"

#include "clusterd/config/volume_orders.h"
#include "clusterd/notices/ctl_vm.h"
#include "clusterd/notices/guest.h"
#include "tests/support/guest_cases.h"

namespace guest_clone_test {

using namespace clusterd;
using namespace clusterd::config;
using Texts = std::vector<std::string>;

namespace {

const std::string kVlan = "{version: 2, vlans: {office: {id: 20, link: eth0, dhcp4: true}}}";

CloudInit cloned_seed(const std::string& network_config, const GuestCloning& cloning) {
  VmHardware hardware = test::guest_hardware("networks: {eth0: {bridge: br0}}");
  hardware.cloud_init = {{"ssh-ed25519 AAAAC3"}, "#!/bin/sh\nmkfs /dev/vdb", network_config};
  REQUIRE_FALSE(renew_guest(hardware, cloning));
  return *hardware.cloud_init;
}

VmHardware static_source() {
  return test::guest_hardware(
      "networks: {eth0: {bridge: br0, mac: '52:54:00:00:00:01', dns: 192.0.2.53, "
      "address: [192.0.2.10/24, '2001:db8::7/64'], gateway: [192.0.2.1, 'fe80::1']}, "
      "eth1: {bridge: br1, address: 10.0.0.7/24, gateway: 10.0.0.1, dns: 10.0.0.53}}");
}

}  // namespace

TEST_CASE("guest clone: a template that never ran passes on all of its data") {
  const CloudInit seed = cloned_seed(kVlan, {.never_started = true});
  CHECK(seed == CloudInit{{"ssh-ed25519 AAAAC3"}, "#!/bin/sh\nmkfs /dev/vdb", kVlan});
}

TEST_CASE("guest clone: the user data of a VM that has run does not run again") {
  CHECK(cloned_seed(kVlan, {}) == CloudInit{{"ssh-ed25519 AAAAC3"}});
}

TEST_CASE("guest clone: a network configuration with an address is not passed on") {
  for (const char* text :
       {"{version: 2, ethernets: {a: {addresses: [192.0.2.1/24]}}}",
        "{version: 2, ethernets: {a: {match: {macaddress: x}}}}",
        "{version: 2, bonds: {a: {macaddress: x}}}",
        "{version: 2, ethernets: {a: {<<: {addresses: [192.0.2.1/24]}}}}",
        "network: {version: 1, config: [{subnets: [{address: 192.0.2.1}]}]}", "unreadable: ["}) {
    INFO(text);
    CHECK(cloned_seed(text, {.never_started = true}).network_config.empty());
  }
  CHECK(cloned_seed(kVlan, {.never_started = true, .addresses = {"192.0.2.11/24"}})
            .network_config.empty());
}

TEST_CASE("guest clone: it has only the given addresses, and the gateways that fit them") {
  VmHardware clone = static_source();
  REQUIRE_FALSE(renew_guest(clone, {.addresses = {"192.0.2.11/24"}}));
  CHECK(clone.networks.at("eth0") == DeclaredNetwork{.bridge = "br0",
                                                     .address = {"192.0.2.11/24"},
                                                     .gateway = {"192.0.2.1"},
                                                     .dns = {"192.0.2.53"}});
  CHECK(clone.networks.at("eth1") == DeclaredNetwork{.bridge = "br1"});
}

TEST_CASE("guest clone: an address in another subnet needs its own gateway") {
  GuestCloning cloning{.source = "web", .addresses = {"198.51.100.7/24", "eth1=10.9.0.7/24"}};
  VmHardware clone = static_source();
  CHECK(renew_guest(clone, cloning) == notice::guest_clone_needs_gateway("web", "192.0.2.1"));
  cloning.gateways = cloning.name_servers = {"198.51.100.1"};
  clone = static_source();
  REQUIRE_FALSE(renew_guest(clone, cloning));
  CHECK(clone.networks.at("eth0").gateway == Texts{"198.51.100.1"});
  CHECK(clone.networks.at("eth0").dns == Texts{"198.51.100.1"});
  CHECK(clone.networks.at("eth1").gateway.empty());
  CHECK(renew_guest(clone, {.source = "web", .addresses = {"eth2=10.9.0.7/24"}}) ==
        notice::clone_no_network("web", "eth2=10.9.0.7/24"));
}

TEST_CASE("guest clone: its seed installs the agent, and renews the machine id and the lease") {
  VmHardware clone = test::guest_hardware("networks: {eth0: {bridge: br0}}");
  clone.disks.at("vda").from = "template@v1";
  const auto files = seed_files("web", clone);
  CHECK(files.at("vendor-data") == test::guest_cases("clone_vendor_data").Scalar());
  CHECK_THAT(files.at("network-config"), Catch::Contains("dhcp-identifier: mac"));
}

}  // namespace guest_clone_test
