#include "resource-agents/colo/checkpoint_log.h"

#include <string>

#include "tests/support/catch.h"

namespace checkpoint_log_test {

namespace {

constexpr const char* kLost = "Can't receive COLO message: Input/output error";

std::string run_with(const std::string& copy, const std::string& error) {
  return "starting up libvirt\n-blockdev '{\"filename\":\"/vms/" + copy + "\"}' \\\n" +
         "2027-01-08T10:00:00.000000Z qemu-system-x86_64: " + error + "\n";
}

bool is_complete(const std::string& log) {
  return clusterd::colo::shows_lost_connection(log, "/vms/.copy-7");
}

}  // namespace

TEST_CASE("checkpoint log: only a lost connection leaves a complete checkpoint") {
  const std::string memory = "Failed to load vmstate version_id: 4, ret: -5";
  CHECK(is_complete(run_with(".copy-7", kLost)));
  CHECK(is_complete(run_with(".copy-7", memory)));
  CHECK_FALSE(is_complete(run_with(".copy-7", "")));
  CHECK_FALSE(is_complete(run_with(".copy-7", "Failed to empty pair-active: No space left")));
  CHECK_FALSE(is_complete(
      run_with(".copy-7", "error while loading state for instance 0x0 of device 'x': " + memory)));
}

TEST_CASE("checkpoint log: the error of an earlier run does not count") {
  CHECK_FALSE(is_complete(run_with(".copy-6", kLost)));
  CHECK_FALSE(is_complete(run_with(".copy-6", kLost) + run_with(".copy-7", "")));
}

}  // namespace checkpoint_log_test
