#include "resource-agents/libvirt/operations/classify_error.h"

#include <libvirt/virterror.h>

#include "tests/support/catch.h"

namespace clusterd::libvirt::classify_error_test {
namespace {

struct Case {
  int code;
  int domain;
  const char* message;
  StartError expected;
};

// The errors that virDomainCreateXML returned with libvirt 9.0 and QEMU 7.2; messages are
// shortened.
TEST_CASE("libvirt: the errors of real failed starts are classified") {
  using enum StartError;
  const Case cases[] = {
      {VIR_ERR_INTERNAL_ERROR, VIR_FROM_QEMU,
       "Failed to get \"write\" lock\nIs another process using the image [/a]?", image_locked},
      {VIR_ERR_RESOURCE_BUSY, VIR_FROM_LOCKSPACE, "Lockspace resource '/a' is locked",
       image_locked},
      {VIR_ERR_SYSTEM_ERROR, VIR_FROM_NONE, "Cannot get interface MTU on 'br9': No such device",
       network_unavailable},
      {VIR_ERR_SYSTEM_ERROR, VIR_FROM_NONE, "Unable to get index for interface e9: No such device",
       network_unavailable},
      {VIR_ERR_NO_NETWORK, VIR_FROM_NETWORK, "Network not found", network_unavailable},
      {VIR_ERR_OPERATION_INVALID, VIR_FROM_NETWORK, "network 'a' is not active",
       network_unavailable},
      {VIR_ERR_SYSTEM_ERROR, VIR_FROM_STORAGE, "Cannot access storage file", storage_unavailable},
      {VIR_ERR_NO_STORAGE_POOL, VIR_FROM_STORAGE, "Storage pool not found", storage_unavailable},
      {VIR_ERR_NO_SECRET, VIR_FROM_SECRET, "Secret not found", secret_missing},
      {VIR_ERR_INTERNAL_ERROR, VIR_FROM_QEMU,
       "cannot set up guest memory 'pc.ram': Cannot allocate memory", out_of_memory},
      {VIR_ERR_INTERNAL_ERROR, VIR_FROM_CPU, "Unknown CPU model", unsupported},
      {VIR_ERR_OPERATION_FAILED, VIR_FROM_CPU, "guest CPU doesn't match", unsupported},
      {VIR_ERR_CONFIG_UNSUPPORTED, VIR_FROM_QEMU, "does not support machine type", unsupported},
      {VIR_ERR_INTERNAL_ERROR, VIR_FROM_NONE, "Failed to reserve port 5999", unrecognized},
      {VIR_ERR_XML_DETAIL, VIR_FROM_DOMAIN, "Opening and ending tag mismatch", invalid_definition},
      {VIR_ERR_XML_ERROR, VIR_FROM_DOMAIN, "target 'vda' duplicated", invalid_definition},
      {VIR_ERR_NO_TARGET, VIR_FROM_DOMAIN, "missing target information", invalid_definition},
  };
  for (const Case& one : cases) {
    INFO(one.message);
    CHECK(classify_start_error(one.code, one.domain, one.message) == one.expected);
  }
}

TEST_CASE("libvirt: a specific error code takes precedence over the message") {
  const char* const lock = "Failed to get shared \"write\" lock";
  CHECK(classify_start_error(VIR_ERR_INTERNAL_ERROR, VIR_FROM_QEMU, lock) ==
        StartError::image_locked);
  CHECK(classify_start_error(VIR_ERR_XML_ERROR, VIR_FROM_DOMAIN, lock) ==
        StartError::invalid_definition);
  CHECK(classify_start_error(VIR_ERR_RESOURCE_BUSY, VIR_FROM_LOCKING, "") ==
        StartError::image_locked);
  CHECK(classify_start_error(VIR_ERR_RESOURCE_BUSY, VIR_FROM_QEMU, "") ==
        StartError::resource_busy);
  CHECK(classify_start_error(VIR_ERR_SYSTEM_ERROR, VIR_FROM_RPC, "") ==
        StartError::libvirt_unavailable);
}

TEST_CASE("libvirt: the exit of QEMU is distinguished from other errors of a migration") {
  CHECK(reports_qemu_exit("internal error: process exited while connecting to monitor: no BIOS"));
  CHECK(reports_qemu_exit("internal error: QEMU unexpectedly closed the monitor (vm='web1')"));
  CHECK_FALSE(reports_qemu_exit("operation aborted: migration out job: canceled by client"));
}

}  // namespace
}  // namespace clusterd::libvirt::classify_error_test
