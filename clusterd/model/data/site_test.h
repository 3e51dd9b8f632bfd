// Tests of recovery plans: the receiving node boots copies of a plan's VMs from recovery points,
// on an isolated network (docs/design/backups.md#isolated-tests). A test changes neither replica
// nor ownership.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/data/backup.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// `incomplete`: no check has failed, but one could not run. `aborted`: the test has no result,
// because it was cancelled or interrupted. The names are stable.
enum class SiteTestOutcome : std::uint8_t { passed, incomplete, failed, aborted };
constexpr auto yaml_values(SiteTestOutcome) {
  return schema::values_up_to<SiteTestOutcome::aborted>("passed", "incomplete", "failed",
                                                        "aborted");
}

inline constexpr std::size_t kCopyPrefixLimit = 32;  // bytes before the VM's name in TestedVm::copy

// The result for the copy of one VM.
struct TestedVm {
  std::string name;
  SiteTestOutcome outcome = SiteTestOutcome::aborted;
  std::string copy;                       // the name of the copy's domain
  std::optional<ClusterTime> point;       // the time of the recovery point
  std::optional<Duration> started_after;  // from the start of the test
  std::optional<Duration> healthy_after;  // from the start of the test
  DisplayText detail;                     // why it has not passed

  CLUSTERD_FIELDS(s.name, s.outcome, s.copy, s.point, s.started_after, s.healthy_after, s.detail);
  friend bool operator==(const TestedVm&, const TestedVm&) = default;
};

struct SiteTestResult {
  SiteTestOutcome outcome = SiteTestOutcome::aborted;
  DisplayText detail;         // why the test has not passed
  std::vector<TestedVm> vms;  // as in RunSiteTest
  std::string network;        // the path of the copies' network namespace on the executor

  CLUSTERD_FIELDS(s.outcome, s.detail, s.vms, s.network);
  friend bool operator==(const SiteTestResult&, const SiteTestResult&) = default;
};

// ---- Replicated state ----

// A test whose copies may exist. Its id is the position of the entry that began it.
struct OpenSiteTest {
  OpId id;
  NodeBoot executor;  // the receiving node
  Incarnation incarnation;
  ClusterTime since;
  std::optional<ClusterTime> point;  // nullopt: the newest points
  bool keep = false;                 // the copies stay until `site end-test`
  bool ending = false;               // the executor must remove the copies
  std::uint32_t vms_done = 0;

  CLUSTERD_FIELDS(s.id, s.executor, s.incarnation, s.since, s.point, s.keep, s.ending, s.vms_done);
  friend bool operator==(const OpenSiteTest&, const OpenSiteTest&) = default;
};

struct FinishedSiteTest {
  OpId id;
  NodeId node;
  ClusterTime started;
  ClusterTime ended;
  SiteTestResult result;

  CLUSTERD_FIELDS(s.id, s.node, s.started, s.ended, s.result);
  friend bool operator==(const FinishedSiteTest&, const FinishedSiteTest&) = default;
};

// The tests of one plan at this site.
struct SiteTests {
  std::optional<OpenSiteTest> open;      // it has its result once another member has the same id
  std::optional<FinishedSiteTest> last;  // the latest result for the newest points
  // The latest test, if it was aborted or concerned an earlier point.
  std::optional<FinishedSiteTest> uncounted;

  CLUSTERD_FIELDS(s.open, s.last, s.uncounted);
  friend bool operator==(const SiteTests&, const SiteTests&) = default;
};

// ---- Log entries ----

// An operator begins or ends a test. The reply waits for the result, or for the end.
struct SiteTestRequest {
  std::string plan;
  bool end = false;
  std::optional<ClusterTime> point{};
  bool keep = false;
  bool dry_run = false;
  bool wait = true;  // false: the reply to a new test only names its task

  CLUSTERD_FIELDS(s.plan, s.end, s.point, s.keep, s.dry_run, s.wait);
};

// See model/admin.h for `command` and `by`.
struct SiteTestCommand {
  SiteTestRequest request;
  std::uint64_t command = 0;
  std::string by{};

  CLUSTERD_FIELDS(s.request, s.command, s.by);
};

// The receiving node begins a test that `test_every` has made due.
struct StartSiteTest {
  std::string plan;

  CLUSTERD_FIELDS(s.plan);
};

// All that is known about a test. Each value replaces the previous one.
struct SiteTestProgress {
  std::uint32_t vms_done = 0;
  std::optional<SiteTestResult> result;
  bool ended = false;  // the copies are removed, and the replica disks are released

  CLUSTERD_FIELDS(s.vms_done, s.result, s.ended);
  friend bool operator==(const SiteTestProgress&, const SiteTestProgress&) = default;
};

// From the executor of a test, or from a later daemon on the same boot.
struct ReportSiteTest {
  std::string plan;
  OpId test;
  SiteTestProgress progress;

  CLUSTERD_FIELDS(s.plan, s.test, s.progress);
};

// ---- The Replication port ----

struct VmToTest {
  VmId id;
  std::string name;
  std::string xml;  // as this site declares it
  HealthPolicy health;
  std::vector<std::string> after_start;  // with the site's name; empty: none
  std::vector<std::string> start_after;  // the names of other VMs of the test

  CLUSTERD_FIELDS(s.id, s.name, s.xml, s.health, s.after_start, s.start_after);
};

// Runs a test of a plan that this node receives. The replies are SiteTestProgressed events.
struct RunSiteTest {
  OpId test;
  std::string plan;
  std::string storage_adapter;  // empty: the points are in the journal
  std::optional<ClusterTime> point;
  bool keep = false;
  Duration timeout{0};        // until all copies are healthy
  std::vector<VmToTest> vms;  // by descending priority

  CLUSTERD_FIELDS(s.test, s.plan, s.storage_adapter, s.point, s.keep, s.timeout, s.vms);
};

// Removes the copies of a test at once. A test that is unknown or has ended is ignored.
struct EndSiteTest {
  OpId test;

  CLUSTERD_FIELDS(s.test);
};

// Event. The last one of a test has `ended` and a result.
struct SiteTestProgressed {
  OpId test;
  SiteTestProgress progress;

  CLUSTERD_FIELDS(s.test, s.progress);
};

}  // namespace clusterd
