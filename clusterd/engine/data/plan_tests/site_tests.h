// Pure queries on the tests of recovery plans.
#pragma once

#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/model/api/control.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns nullptr if the plan has never been tested at this site.
[[nodiscard]] const SiteTests* site_tests(const ClusterState& state, const std::string& plan);
// Returns nullptr unless copies of the plan's VMs may exist.
[[nodiscard]] const OpenSiteTest* open_site_test(const ClusterState& state,
                                                 const std::string& plan);
// Returns the test `id` if it has its result, and otherwise nullptr.
[[nodiscard]] const FinishedSiteTest* finished_site_test(const SiteTests& tests, const OpId& id);

// Returns when `test_every` makes the next result due, or nullopt at the owner and without that
// key. A test that does not count does not postpone this time.
[[nodiscard]] std::optional<ClusterTime> site_test_due(const ClusterState& state,
                                                       const std::string& plan);
// Like site_test_due(), but pauses after such a test. Returns nullopt while a test is open, and
// while the cluster suspends automatic actions.
[[nodiscard]] std::optional<ClusterTime> next_site_test(const ClusterState& state,
                                                        const std::string& plan);

// Returns the boot on which the plan can be tested, or the reason why no test may begin or go on.
[[nodiscard]] std::variant<NodeBoot, Notice> site_test_host(const ClusterState& state,
                                                            const std::string& plan);
// Returns why a new test cannot begin, or nullopt if it can.
[[nodiscard]] std::optional<Notice> site_test_blocker(const ClusterState& state,
                                                      const std::string& plan, bool has_point);

// Returns the request for the plan's open test. Precondition: site_test_host() returns a boot.
[[nodiscard]] RunSiteTest site_test_request(const ClusterState& state, const std::string& plan);

[[nodiscard]] Notice describe_site_test(const std::string& plan, const FinishedSiteTest& test);

// Returns the reply to a request with `dry_run`.
[[nodiscard]] ControlReply preview_site_test(const ClusterState& state,
                                             const SiteTestRequest& request);

}  // namespace clusterd
