// tests/unreleased has samples that the commit f387c13e wrote.
#include "clusterd/daemon/unreleased_state.h"

#include <unistd.h>

#include <filesystem>
#include <string>

#include "clusterd/adapters/store/format.h"
#include "clusterd/base/result.h"
#include "clusterd/codec/snapshot.h"
#include "clusterd/model/state.h"
#include "clusterd/os/file.h"
#include "tests/support/catch.h"
#include "tests/support/source_file.h"
#include "tests/support/temporary_folder.h"

namespace unreleased_state_test {
namespace {

// Returns the result for a state directory whose snapshot file has these bytes.
clusterd::Status check_file(const std::string& bytes) {
  const clusterd::test::TemporaryFolder folder;
  const std::string file = folder.path + "/state/snapshot";
  std::filesystem::create_directory(folder.path + "/state");
  REQUIRE(clusterd::write_file(file, bytes, ::fdatasync).ok());
  clusterd::Status result = clusterd::node_daemon::refuse_unreleased_state(folder.path);
  CHECK(clusterd::read_file(file).value() == bytes);
  return result;
}

std::string file_of(const std::string& snapshot) {
  return clusterd::store::encode_snapshot(clusterd::store::StoreGeneration(1), snapshot);
}

std::string old_file() {
  const auto sample = clusterd::read_file(clusterd::test::source_file("tests/unreleased/snapshot"));
  return file_of(sample.value().value_or(""));
}

TEST_CASE("unreleased state: a state from before 0.1.0 is refused with the upgrade step") {
  const clusterd::Status result = check_file(old_file());
  REQUIRE_FALSE(result.ok());
  CHECK(result.error().message.find("clusterctl config export") != std::string::npos);
}

TEST_CASE("unreleased state: a released, damaged or missing state does not stop the daemon") {
  clusterd::ClusterState state;
  for (state.feature_level = 1; state.feature_level <= 4; ++state.feature_level) {
    CHECK(check_file(file_of(clusterd::encode_state(state))).ok());
  }
  std::string damaged = old_file();
  damaged.back() ^= 1;
  CHECK(check_file(damaged).ok());
  const clusterd::test::TemporaryFolder empty;
  CHECK(clusterd::node_daemon::refuse_unreleased_state(empty.path).ok());
}

}  // namespace
}  // namespace unreleased_state_test
