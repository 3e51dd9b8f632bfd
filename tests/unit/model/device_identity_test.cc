#include "clusterd/model/cluster/device_identity.h"

#include <optional>

#include "clusterd/base/uuid.h"
#include "tests/support/catch.h"

namespace device_identity_test {

using clusterd::BmcDescription;
using clusterd::DeviceOwner;
using clusterd::HostUuids;
using clusterd::Uuid;

namespace {

Uuid uuid(const char* text) {
  const std::optional<Uuid> parsed = Uuid::parse(text);
  REQUIRE(parsed.has_value());
  return parsed.value_or(Uuid{});
}

HostUuids two_hosts() {
  return {{"n1", uuid("00112233-4455-6677-8899-aabbccddeeff")},
          {"n2", uuid("10112233-4455-6677-8899-aabbccddeeff")}};
}

}  // namespace

TEST_CASE("device identity: a GUID identifies a host in each byte order, unless hosts share it") {
  HostUuids hosts = two_hosts();
  for (const char* guid : {"00112233445566778899aabbccddeeff", "33221100554477668899aabbccddeeff",
                           "ffeeddccbbaa99887766554433221100"}) {
    CHECK(host_of_guid(uuid(guid), hosts) == "n1");
  }
  hosts["n2"] = hosts["n1"];
  CHECK(host_of_guid(hosts["n1"], hosts).empty());
}

TEST_CASE("device identity: a firmware's placeholder does not make a BMC that of another host") {
  HostUuids hosts = two_hosts();
  for (const char* placeholder :
       {"03000200-0400-0500-0006-000700080009", "ffffffff-ffff-ffff-ffff-ffffffffffff"}) {
    hosts["n2"] = uuid(placeholder);
    const BmcDescription bmc{.systems = {{.guid = hosts["n2"]}}};
    CHECK(identify_bmc(bmc, "n1", hosts).owner == DeviceOwner::unknown);
  }
}

TEST_CASE("device identity: only the GUID of another known host disqualifies a BMC") {
  HostUuids hosts = two_hosts();
  const BmcDescription of_n2{.systems = {{.guid = hosts["n2"]}}};
  CHECK(identify_bmc(of_n2, "n2", hosts).owner == DeviceOwner::own);
  CHECK(identify_bmc(of_n2, "n1", hosts).owner == DeviceOwner::other);
  CHECK(identify_bmc(of_n2, "n1", hosts).other_node == "n2");
  CHECK(identify_bmc(of_n2, "n3", hosts).owner == DeviceOwner::unknown);
  const BmcDescription without_guid{.systems = {BmcDescription::System{}}};
  CHECK(identify_bmc(without_guid, "n1", hosts).owner == DeviceOwner::unknown);
  hosts.erase("n2");
  CHECK(identify_bmc(of_n2, "n1", hosts).owner == DeviceOwner::unknown);
}

TEST_CASE("device identity: of several systems, exactly one must be the host") {
  HostUuids hosts = two_hosts();
  BmcDescription bmc{.systems = {{.guid = hosts["n1"], .uri = "/1"}, {.uri = "/2"}}};
  CHECK(identify_bmc(bmc, "n1", hosts).system == "/1");
  CHECK(identify_bmc(bmc, "n2", hosts).owner == DeviceOwner::ambiguous);
  bmc.systems.back().guid = hosts["n1"];
  CHECK(identify_bmc(bmc, "n1", hosts).owner == DeviceOwner::ambiguous);
}

}  // namespace device_identity_test
