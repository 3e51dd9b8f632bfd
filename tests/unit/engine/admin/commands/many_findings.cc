// The number of findings is limited, and those that are left out are counted.
#include "clusterd/engine/whatif/review.h"
#include "clusterd/model/config/finding_limit.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/config_limits.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace many_findings_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// Requires a full share of findings with this code, and a summary that accounts for `total`.
void expect_limited(const std::vector<Finding>& findings, NoticeCode code, std::size_t total) {
  std::size_t shown = 0;
  std::int64_t left_out = 0;
  for (const Finding& finding : findings) {
    if (!finding.notice.contains(code)) continue;
    ++shown;
    if (finding.notice == notice::config_more_findings) {
      left_out += finding.notice.parts.back().number;
    }
  }
  CHECK(shown == kMaxFindingsOfKind + 1);
  CHECK(shown + static_cast<std::size_t>(left_out) == total);
}

}  // namespace

TEST_CASE("many findings: a frequent kind hides neither a rare one nor an error") {
  const Finding frequent{"a", notice::config_unknown_node("n"), Severity::warning};
  const Finding error{"b", notice::config_unknown_node("n")};
  const Finding rare{"c", notice::config_no_nodes(), Severity::warning};
  std::vector<Finding> findings(1000, frequent);
  findings.insert(findings.end(), {error, rare});
  const std::vector<Finding> limited = limit_findings(findings);
  std::vector<Finding> expected(kMaxFindingsOfKind, frequent);
  const Notice summary = notice::config_more_findings(frequent.notice, 999 - kMaxFindingsOfKind);
  expected.insert(expected.end(), {error, rare, {"a", summary, Severity::warning}});
  CHECK(limited == expected);
  CHECK(limit_findings(limited) == expected);
  findings.resize(kMaxFindingsOfKind + 1);
  CHECK(limit_findings(findings) == findings);
}

TEST_CASE("many findings: errors about each pair of VMs are counted instead of built") {
  constexpr std::size_t kVms = 100;
  Configuration config;
  std::set<std::string> names;
  for (std::size_t i = 0; i < kVms; ++i) names.insert("v" + std::to_string(i));
  VmPolicy policy;
  policy.start_after = names;
  policy.placement.emplace();
  policy.placement->affinity = policy.placement->anti_affinity = names;
  for (const std::string& name : names) config.vms[name].policy = policy;
  const std::vector<Finding> findings = check(config);
  expect_limited(findings, notice::config_start_cycle, kVms * (kVms - 1) / 2);
  expect_limited(findings, notice::config_affinity_conflict, kVms * (kVms - 1));
  expect_limited(findings, notice::config_self_reference, 3 * kVms);
}

TEST_CASE_METHOD(LoggedCluster, "many findings: the daemon's review is limited") {
  ChangeConfiguration body = change();
  for (std::uint32_t i = 0; i < 200; ++i) {
    VmDeclaration& declared = body.upsert.vms["v" + std::to_string(i)];
    declared.domain.uuid = VmId{numbered_uuid(7, i + 1)};
    declared.policy.requires_ = {"missing"};
  }
  expect_limited(review(state(), body, now()).validated.findings, notice::config_requirements_unmet,
                 200);
}

}  // namespace many_findings_test
