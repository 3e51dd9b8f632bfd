#include "fencing/agent/bmc_description.h"

#include <optional>
#include <string>

#include "clusterd/base/uuid.h"
#include "clusterd/model/cluster/device_identity.h"
#include "clusterd/model/config/fence_target.h"
#include "fencing/agent/call_runner.h"
#include "tests/support/catch.h"

namespace bmc_description_test {

using clusterd::BmcProtocol;
using clusterd::DeviceIdentity;
using clusterd::DeviceOwner;
using clusterd::PowerPermission;

namespace {

constexpr const char* kOwnSystem = "system 00112233-4455-6677-8899-aabbccddeeff /Systems/1\n";

std::optional<DeviceIdentity> read(BmcProtocol protocol, const std::string& output) {
  const auto uuid = clusterd::Uuid::parse("00112233-4455-6677-8899-aabbccddeeff");
  const clusterd::agent::CallResult result{.end = clusterd::agent::Exited{}, .output = output};
  return identity_of(protocol, result, "n1", {{"n1", uuid.value_or(clusterd::Uuid{})}});
}

}  // namespace

TEST_CASE("BMC description: an IPMI BMC without a GUID differs from one that does not reply") {
  CHECK(read(BmcProtocol::ipmi, "A warning\n 00 11 22 33 44 55 66 77 88 99 aa bb cc dd ee ff\n") ==
        DeviceIdentity{.owner = DeviceOwner::own, .permission = PowerPermission::granted});
  CHECK(read(BmcProtocol::ipmi, "Unable to send RAW command (lun=0x0 cmd=0x37 rsp=0xc1)\n") ==
        DeviceIdentity{.permission = PowerPermission::granted});
  CHECK(!read(BmcProtocol::ipmi, "Unable to send RAW command (lun=0x0 cmd=0x37 rsp=0xc0)\n"));
}

TEST_CASE("BMC description: only a complete list of Redfish systems counts") {
  const std::string own = kOwnSystem;
  CHECK(read(BmcProtocol::redfish, own + "systems 1\npermission denied\n") ==
        DeviceIdentity{.owner = DeviceOwner::own, .permission = PowerPermission::denied});
  CHECK(read(BmcProtocol::redfish, own + "incomplete\nsystem - /Systems/2\nsystems 2\n") ==
        DeviceIdentity{.owner = DeviceOwner::own, .system = "/Systems/1"});
  CHECK(!read(BmcProtocol::redfish, own));
  CHECK(!read(BmcProtocol::redfish, "system - /1\nincomplete\nsystem - /2\nsystems 2\n"));
  CHECK(read(BmcProtocol::redfish, own + "systems 40\n") ==
        DeviceIdentity{.owner = DeviceOwner::ambiguous});
}

TEST_CASE("BMC description: a system whose URI is no plain path is never selected") {
  for (const std::string uri : {"@other/Systems/1", "/[hidden]/1", "/Systems/1 2"}) {
    const std::string own = "system 00112233-4455-6677-8899-aabbccddeeff " + uri;
    CHECK(read(BmcProtocol::redfish, own + "\nsystem - /2\nsystems 2\n") ==
          DeviceIdentity{.owner = DeviceOwner::ambiguous});
  }
}

}  // namespace bmc_description_test
