#include "clusterd/adapters/store/replay_guard.h"

#include "tests/support/catch.h"
#include "tests/unit/adapters/store/store_fixture.h"

namespace replay_guard_test {

using namespace clusterd;
using namespace clusterd::store_test;

TEST_CASE("replay guard: unfinished replays are counted until one finishes") {
  const TemporaryFolder folder;
  const store::ReplayGuard guard(folder.path + "/replaying");
  for (std::size_t crashed = 0; crashed < 4; ++crashed) {
    auto begun = guard.begin();
    REQUIRE(begun.ok());
    CHECK(begun.value() == crashed);
  }
  REQUIRE(guard.end().ok());
  CHECK(guard.begin().value() == 0);
  REQUIRE(guard.end().ok());
  CHECK(guard.end().ok());
}

TEST_CASE("replay guard: a missing directory is an error") {
  CHECK_FALSE(store::ReplayGuard("/nowhere/at/all/replaying").begin().ok());
}

}  // namespace replay_guard_test
