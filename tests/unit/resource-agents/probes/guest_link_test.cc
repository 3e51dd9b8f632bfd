#include "resource-agents/probes/guest_link.h"

#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "resource-agents/libvirt/inventory/guest_interface.h"
#include "tests/support/catch.h"

namespace guest_link_test {

using namespace clusterd;
using namespace clusterd::probes;

namespace {

constexpr const char* kFirst = "52:54:00:00:00:01";
constexpr const char* kSecond = "52:54:00:00:00:02";

struct TwoInterfaces {
  Result<AddressOwner> owner(const std::optional<DirectLink>& link,
                             const Result<std::string>& mac) {
    return find_owner(link, interfaces, [&](const DirectLink&) {
      ++resolutions;
      return mac;
    });
  }

  std::vector<libvirt::GuestInterface> interfaces{{kFirst, "vnet0", "br0"}, {kSecond, "vnet1", ""}};
  DirectLink bridge{.devices = {"br0.7", "br0"}};
  int resolutions = 0;
};

}  // namespace

TEST_CASE_METHOD(TwoInterfaces, "guest link: an address is the guest's if its MAC address is") {
  CHECK(owner(bridge, std::string(kFirst)).value() == AddressOwner::guest);
  CHECK(owner(DirectLink{.devices = {"vnet1"}}, std::string(kSecond)).value() ==
        AddressOwner::guest);
  CHECK(owner(bridge, std::string("02:00:00:00:00:09")).value() == AddressOwner::other_machine);
  CHECK(owner(bridge, std::string()).value() == AddressOwner::unresolved);
  CHECK_FALSE(owner(bridge, Error{"no permission"}));
}

TEST_CASE_METHOD(TwoInterfaces, "guest link: a MAC address counts only on its own network") {
  CHECK(owner(DirectLink{.devices = {"storage0"}}, std::string(kFirst)).value() ==
        AddressOwner::other_network);
  CHECK(owner(std::nullopt, std::string(kFirst)).value() == AddressOwner::other_network);
  CHECK(resolutions == 0);
  CHECK(owner(bridge, std::string(kSecond)).value() == AddressOwner::other_machine);
}

}  // namespace guest_link_test
