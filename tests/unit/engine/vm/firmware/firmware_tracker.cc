// The replication of firmware state (R32): the tracker, the log entry and the status.
#include "clusterd/engine/vm/firmware/firmware_tracker.h"

#include "clusterd/engine/admin/status/firmware_status.h"
#include "clusterd/engine/vm/firmware/records.h"
#include "clusterd/notices/firmware.h"
#include "tests/support/component_bench.h"

namespace clusterd::test::firmware_tracker {
namespace {

FirmwareFiles vars(const std::string& content, std::uint64_t location = 1) {
  return {{FirmwareKind::uefi,
           {"/vars", FirmwareLocation(location), 5, FirmwareKeyId(1), Ciphertext(content)}}};
}

struct Bench : ComponentBench {
  FirmwareTracker tracker;

  Bench() {
    cluster.state().config.vms["web"].domain.firmware_state = true;
    for (auto& [id, node] : cluster.state().nodes) node.facts.firmware_keys = {FirmwareKeyId(1)};
  }

  void round(Duration elapsed = Duration(0)) {
    next_step(elapsed);
    tracker.reconcile(*this);
  }
  // Replies to the capture of this step, and applies the entry that follows, if there is one.
  bool reply(const std::string& content, const std::string& problem = "") {
    tracker.on(*this,
               FirmwareCaptured{web, only<CaptureFirmware>().query_id, vars(content), problem});
    round();
    if (none<ReportFirmware>()) return false;
    const ReportFirmware report = only<ReportFirmware>();
    cluster.must(report, n1);
    proposal_delivered(report);
    tracker.on_applied(VmScope(web));
    round();
    return true;
  }
  const std::string& logged() { return web_state().firmware.files.at(FirmwareKind::uefi).content; }
  FirmwareReport status() {
    VmReport report;
    report_firmware(state(), web, report);
    return report.firmware.value();
  }
};

}  // namespace

TEST_CASE_METHOD(Bench, "firmware: only a changed content is logged, and nothing is polled") {
  CHECK(status().state == FirmwareStatus::pending);
  round();
  CHECK(reply("a"));
  CHECK(status().state == FirmwareStatus::replicated);
  round(std::chrono::hours(1));
  CHECK(effects().empty());
  for (const char* content : {"a", "b"}) {
    tracker.on(*this, FirmwareChanged{web});
    round(kFirmwareSettleTime);
    CHECK(reply(content) == (content[0] == 'b'));
  }
  CHECK(logged() == "b");
}

TEST_CASE_METHOD(Bench, "firmware: a guest that never stops writing is limited and shown") {
  constexpr int kRounds = 1200;
  int entries = 0;
  for (int i = 0; i < kRounds; ++i) {
    tracker.on(*this, FirmwareChanged{web});
    round(kFirmwareSettleTime);
    if (!none<CaptureFirmware>() && reply(std::to_string(i))) ++entries;
  }
  CHECK(entries <= kFirmwareBurst + 1 + kFirmwareSettleTime * kRounds / kFirmwareInterval);
  CHECK(status().reason == notice::firmware_delayed);

  SECTION("the condition ends when the guest stops writing") {
    for (int i = 0; i < 3; ++i) {
      round(kFirmwareInterval);
      if (!none<CaptureFirmware>()) reply("last");
    }
    CHECK(logged() == "last");
    CHECK(status().state == FirmwareStatus::replicated);
  }
  SECTION("the final capture is exempt") {
    next_step();
    CHECK_FALSE(tracker.flush(*this, web));
    CHECK(reply("final"));
    CHECK(tracker.flush(*this, web));
  }
}

TEST_CASE_METHOD(Bench, "firmware: a capture from before the stop does not count as final") {
  round();
  const auto early = only<CaptureFirmware>().query_id;
  next_step();
  CHECK_FALSE(tracker.flush(*this, web));
  tracker.on(*this, FirmwareCaptured{web, early, vars("early"), ""});
  CHECK_FALSE(tracker.flush(*this, web));
  CHECK(reply("final"));
  CHECK(tracker.flush(*this, web));

  tracker.on_active(web);
  round();
  CHECK(only<CaptureFirmware>().active);
}

TEST_CASE_METHOD(Bench, "firmware: a restore after a rename is captured under the new name") {
  round();
  reply("a");
  const bool is_renamed = GENERATE(false, true);
  if (is_renamed) web_state().live.domain_name = "former";
  web_state().operation =
      VmOperation{.kind = VmOpKind::restore_finish, .executor = cluster.host("n1")};
  next_step();
  CHECK_FALSE(tracker.flush(*this, web));
  CHECK(only<CaptureFirmware>().name == "web");
  CHECK(only<CaptureFirmware>().paths.empty() == is_renamed);
}

TEST_CASE_METHOD(Bench, "firmware: a failed capture keeps the content, is shown and is retried") {
  round();
  reply("a");
  tracker.on(*this, FirmwareChanged{web});
  round(kFirmwareSettleTime);
  CHECK(reply("", "too large"));
  CHECK(logged() == "a");
  CHECK(status().state == FirmwareStatus::failed);
  round(std::chrono::seconds(2));
  CHECK(reply("b"));
  CHECK(status().state == FirmwareStatus::replicated);
}

TEST_CASE_METHOD(Bench, "firmware: a node whose files may be stale cannot report them") {
  const ReportFirmware report{web, vars("stale", 2)};
  CHECK(cluster.deliver(report, n2).rejection == notice::firmware_report_unexpected);
  web_state().holders[cluster.host("n2")] = ObservedState{DomainState::running};
  CHECK(cluster.deliver(report, n2).rejection == notice::firmware_report_unexpected);
  web_state().holders = {{cluster.host("n2"), ObservedState{}}};  // its start is in progress
  CHECK(cluster.deliver(report, n2).rejection == notice::firmware_report_unexpected);
}

TEST_CASE_METHOD(Bench, "firmware: snapshot metadata has its own limit and its own problems") {
  ReportFirmware report{web, {}, "", false, FileSet::snapshots};
  report.files[FirmwareKind::snapshots].content = Ciphertext(std::string(kFirmwareFileLimit, 'x'));
  CHECK(cluster.deliver(report, n2).rejection == notice::firmware_report_unexpected);
  for (std::size_t i = 0; i < kSnapshotMetadataLimit / kFirmwareFileLimit; ++i) {
    const std::string name = "large" + std::to_string(i);
    report.vm = cluster.vm(name, {.on = "n2"}).vm_id(name);
    cluster.must(report, n2);
    CHECK_FALSE(cluster.vm_state(name).disks.snapshots.no_room);
  }
  report.vm = web;
  cluster.must(report, n1);
  CHECK(firmware_problem(state(), web_state(), FileSet::snapshots) == notice::snapshots_no_room);
  cluster.must(ReportFirmware{web, vars(std::string(kFirmwareFileLimit, 'x'))}, n1);
  CHECK(status().state == FirmwareStatus::replicated);
}

TEST_CASE_METHOD(Bench, "firmware: large states cannot displace one of ordinary size") {
  const std::string large(kFirmwareFileLimit, 'x');
  std::size_t total = 0;
  for (std::size_t i = 0; i <= kFirmwareSurplus / (large.size() - kFirmwareAllowance); ++i) {
    const std::string name = "large" + std::to_string(i);
    cluster.must(ReportFirmware{cluster.vm(name, {.on = "n2"}).vm_id(name), vars(large)}, n2);
    total += content_size(cluster.vm_state(name).firmware.files);
  }
  CHECK(total <= firmware_budget(state(), state().config));
  cluster.must(ReportFirmware{web, vars(std::string(kFirmwareAllowance, 'a'))}, n1);
  CHECK(status().state == FirmwareStatus::replicated);
  cluster.must(ReportFirmware{web, vars(large)}, n1);
  CHECK(status().reason == notice::firmware_no_room);
  CHECK(logged().size() == kFirmwareAllowance);
}

TEST_CASE_METHOD(Bench, "firmware: copies are removed after a deletion, not after a new state") {
  round();
  reply("a");
  const bool deleted = GENERATE(true, false);
  cluster.state().vms.erase(web);
  deleted ? tracker.on_applied(VmScope(web)) : tracker.on_state_replaced();
  round();
  CHECK(all<ForgetFirmware>().size() == (deleted ? 1U : 0U));
}

}  // namespace clusterd::test::firmware_tracker
