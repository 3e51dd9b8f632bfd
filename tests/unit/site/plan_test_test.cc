#include "clusterd/site/plan_test/plan_test.h"

#include "resource-agents/block/copy/boot_test.h"
#include "tests/support/catch.h"

namespace clusterd::test::plan_test_results {
namespace {

using enum SiteTestOutcome;

TEST_CASE("A copy in a test passes only if all of its checks have run and passed") {
  const TestedCheck good{"a", TestOutcome::passed};
  const TestedCheck skipped{"b", TestOutcome::not_run};
  const TestedCheck bad{"c", TestOutcome::failed};
  CHECK(block::outcome_of({good}).outcome == passed);
  CHECK(block::outcome_of({skipped, good}).outcome == incomplete);
  CHECK(block::outcome_of({good, bad, skipped}).outcome == failed);
  CHECK(block::outcome_of({good, bad, skipped}).checks == std::vector{good, bad, skipped});
}

TEST_CASE("The result of a plan test is that of its worst copy") {
  CHECK(site::summarize({{"a", passed}, {"b", passed}}).outcome == passed);
  CHECK(site::summarize({{"a", passed}, {"b", incomplete}}).outcome == incomplete);
  CHECK(site::summarize({{"a", incomplete}, {"b", aborted}}).outcome == aborted);
  const TestedVm waiting{.name = "app", .outcome = failed, .detail = "x"};
  const TestedVm broken{
      .name = "db", .outcome = failed, .started_after = Duration(1), .detail = "y"};
  const SiteTestResult result = site::summarize({{"a", aborted}, waiting, broken});
  CHECK(result.outcome == failed);
  CHECK(result.detail.starts_with("db"));
}

TEST_CASE("The probes of a test do not take the address of another copy") {
  const IpAddress guest = IpAddress::parse("10.0.0.5").value();
  CHECK(block::free_neighbor_of(guest, {}) == block::neighbor_of(guest));
  std::set<std::string> taken;
  for (int host = 1; host <= 8; ++host) taken.insert("10.0.0." + std::to_string(host));
  CHECK(block::free_neighbor_of(guest, taken).value().str() == "10.0.0.13");
  for (int host = 0; host < 256; ++host) taken.insert("10.0.0." + std::to_string(host));
  CHECK_FALSE(block::free_neighbor_of(guest, taken));
}

}  // namespace
}  // namespace clusterd::test::plan_test_results
