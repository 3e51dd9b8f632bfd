#include "tests/sim/workload_pairs.h"

#include "tests/support/catch.h"

namespace workload_pairs_test {

using clusterd::sim::WorkloadPairs;
using Names = std::set<std::string>;
using Pairs = std::vector<std::pair<std::string, std::string>>;

TEST_CASE("workload pairs: a pair is missing until both were active at one site") {
  WorkloadPairs pairs({"backups", "faults", "mirrors"});
  pairs.add({Names{"backups", "faults"}, Names{"faults", "mirrors"}});
  CHECK(pairs.missing() == Pairs{{"backups", "mirrors"}});
  pairs.add({Names{"backups", "mirrors"}});
  CHECK(pairs.missing().empty());
}

}  // namespace workload_pairs_test
