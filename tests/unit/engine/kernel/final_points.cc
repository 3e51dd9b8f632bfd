// When the reversed replication may continue from the final point of a switchover (D5).
#include "clusterd/engine/kernel/final_points.h"

#include <string>

#include "clusterd/base/serialize.h"
#include "clusterd/base/time.h"
#include "clusterd/engine/data/sites/assignment.h"
#include "clusterd/engine/vm/disks/change_records.h"
#include "clusterd/engine/vm/lifecycle/observation.h"
#include "clusterd/model/data/replication.h"
#include "clusterd/model/data/site_state.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/model/vm/change_record.h"
#include "clusterd/model/vm/vm.h"
#include "clusterd/model/vm/vm_state.h"
#include "tests/support/catch.h"
#include "tests/support/two_sites.h"

namespace clusterd::test::final_points_test {
namespace {

struct SwitchedOver : TwoSites {
  SwitchedOver() { north.state().feature_level = south.state().feature_level = kFeatureLevel; }

  static void end_task(PlanSite& site, ReplicationTaskKind kind) {
    ReportSiteTask report = site.task(kind);
    report.final_point = "last";
    site.must(report, n1);
    site.advance();
  }

  void switch_over() {
    north.must(north.order(SiteOpKind::switchover));
    north.vm_state("web").holders.clear();
    end_task(north, ReplicationTaskKind::final_delta);
    exchange();
    north.claim_receiving_node();
    south.claim_receiving_node();
    end_task(south, ReplicationTaskKind::activate);
  }

  std::string kept_point() {
    const Assignment work = assignment_of(north.state(), north.host("n1"));
    return replication_request(north.state(), work).kept.at("shop").vms.at(north.web).final_point;
  }

  std::string point_of_start() {
    south.must(south.start());
    return starting_point(south.state(), south.web);
  }
};

// A guest runs that no log entry has started, and then ends.
void run_outside(PlanSite& site) {
  ObservedState running;
  running.state = DomainState::running;
  observe_vm(site.state(), site.web, site.vm_state("web"), site.host("n1"), running);
  site.vm_state("web").holders.clear();
}

void raise_generation(PlanSite& site) {
  VmState& vm = site.vm_state("web");
  vm.generation = vm.generation.next();
}

void add_disk(PlanSite& site) {
  site.state().config.vms["web"].domain.devices["disk/vdz"].writes = "/dev/vg/other";
}

TEST_CASE_METHOD(SwitchedOver, "final point: both sites continue from it") {
  switch_over();
  CHECK(kept_point() == "last");
  CHECK(point_of_start() == "last");
}

TEST_CASE_METHOD(SwitchedOver, "final point: it ends with anything that can change the disks") {
  switch_over();
  const auto change = GENERATE(&run_outside, &raise_generation, &add_disk);
  change(north);
  change(south);
  CHECK(kept_point().empty());
  CHECK(point_of_start().empty());
}

TEST_CASE_METHOD(SwitchedOver, "final point: a start after the takeover does not use it") {
  switch_over();
  south.plan().operation.reset();
  CHECK(point_of_start().empty());
}

TEST_CASE_METHOD(SwitchedOver, "final point: a start that has waited does not use it") {
  switch_over();
  REQUIRE(point_of_start() == "last");
  south.state().time = south.state().time + Duration(61000);
  CHECK(starting_point(south.state(), south.web).empty());
}

TEST_CASE_METHOD(SwitchedOver, "final point: only the stop of a switchover stamps the disks") {
  CHECK_FALSE(stops_for_switchover(north.state(), north.web));
  north.must(north.order(SiteOpKind::switchover));
  CHECK(stops_for_switchover(north.state(), north.web));
  north.state().feature_level = 3;
  CHECK_FALSE(stops_for_switchover(north.state(), north.web));
  note_final_point(north.state(), north.web, "last");
  CHECK_FALSE(north.plan().vms.at(north.web).final_point);
}

TEST_CASE_METHOD(SwitchedOver, "final point: a stamp takes no room in a record at level 3") {
  const auto record_of = [](const std::string& target) { return ChangeRecord{{target, {}}}; };
  const std::string filler(kChangeRecordsLimit + 1 - encoded_size(record_of("")), 'x');
  REQUIRE(encoded_size(record_of(filler)) == kChangeRecordsLimit + 1);
  north.state().feature_level = GENERATE(3U, 4U);
  VmState& vm = north.vm_state("web");
  keep_change_record(north.state(), vm, VmOpKind::migrate, record_of(filler));
  CHECK(vm.disks.changed_blocks.empty() == (north.state().feature_level == 4));
}

}  // namespace
}  // namespace clusterd::test::final_points_test
