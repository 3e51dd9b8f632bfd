#include <libvirt/virterror.h>

#include "resource-agents/libvirt/connection/session.h"
#include "tests/support/catch.h"

namespace lookup_retry_test {

namespace virt = clusterd::libvirt;

TEST_CASE("libvirt lookup: only a transport error is repeated on a new connection") {
  const virt::Connection first(virConnectOpen("test:///default"));
  REQUIRE((first.get() != nullptr));
  virt::Connection spare;
  const auto missing = [](virConnectPtr in) { return virDomainLookupByName(in, "missing"); };
  CHECK((virt::look_up_with_retry(first.get(), spare, missing) == nullptr));
  CHECK(virt::last_error_code() == VIR_ERR_NO_DOMAIN);
  CHECK((spare.get() == nullptr));

  const auto broken_on_first = [&](virConnectPtr in) -> virDomainPtr {
    if (in != first.get()) return virDomainLookupByName(in, "test");
    CHECK((virConnectOpen("test+unix:///default?socket=/dev/null") == nullptr));
    return nullptr;
  };
  const virt::Domain found(virt::look_up_with_retry(first.get(), spare, broken_on_first));
  CHECK((found.get() != nullptr));
}

}  // namespace lookup_retry_test
