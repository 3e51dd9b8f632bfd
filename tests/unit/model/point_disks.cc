#include "clusterd/model/data/point_disks.h"

#include "clusterd/notices/restore.h"
#include "tests/support/catch.h"
#include "tests/support/notices.h"

namespace point_disks_test {

using namespace clusterd;

namespace {

using Destinations = std::map<std::string, RestoreDestination>;
using Targets = std::set<std::string>;

// The point has the disk 1 as vda and the disk 2 as vdb.
struct RestoredInPlace {
  SavedDisks saved{{{DiskId(1), "vda", 512}, {DiskId(2), "vdb", 512}}};
  CurrentDisks current;
  DiskChoice choice;

  RestoredInPlace() {
    saved.devices["disk/vda"] = {.source = "/a", .written = true};
    saved.devices["disk/vdb"] = {.source = "/b", .written = true};
  }
  void has(const std::string& target, std::uint64_t id, const std::string& source,
           std::map<std::string, std::string> chain = {}) {
    current.known.disks.push_back({DiskId(id), source, target, true, true});
    current.devices["disk/" + target] = {source, std::move(chain), true};
  }
  InPlacePlan planned() {
    const auto plan = plan_restore_in_place("web", saved, current, choice);
    REQUIRE(std::holds_alternative<InPlacePlan>(plan));
    return std::get<InPlacePlan>(plan);
  }
  Notice refused() {
    return std::get<Notice>(plan_restore_in_place("web", saved, current, choice));
  }
};

}  // namespace

TEST_CASE_METHOD(RestoredInPlace,
                 "restore in place: disks are found by id after a swap and a move") {
  has("vda", 2, "/b");
  has("vdb", 1, "/moved");
  const InPlacePlan plan = planned();
  CHECK(plan.disks == Destinations{{"vda", {"/b", false, "vdb", DiskId(2)}},
                                   {"vdb", {"/moved", false, "vda", DiskId(1)}}});
  CHECK(plan.differences == std::vector{notice::ctl_restore_disk_retargeted("vda", "vdb"),
                                        notice::ctl_restore_disk_retargeted("vdb", "vda")});
}

TEST_CASE_METHOD(RestoredInPlace,
                 "restore in place: a reused target is overwritten only if named") {
  has("vda", 1, "/a");
  has("vdb", 3, "/new");
  CHECK(refused() == notice::ctl_restore_other_disk);
  choice.named["vdb"] = "/b";
  CHECK(refused() == notice::ctl_restore_declared);
  choice.named["vdb"] = "/new";
  CHECK(planned().disks.at("vdb") == RestoreDestination{"/new", false, "vdb", DiskId(2)});
  choice = {.skip = {"vdb"}};
  const InPlacePlan plan = planned();
  CHECK((plan.disks.size() == 1 && plan.skips_disk && plan.unconfirmed.empty()));
}

TEST_CASE_METHOD(RestoredInPlace,
                 "restore in place: the former path of a moved disk is not its own") {
  has("vda", 1, "/a");
  has("vdb", 3, "/b");
  current.known.disks.push_back({DiskId(2), "/moved", "vdb"});
  CHECK(refused() == notice::ctl_restore_other_disk);
}

TEST_CASE_METHOD(RestoredInPlace, "restore in place: other ids leave the sources and the chains") {
  has("vdc", 7, "/a");
  SECTION("an overlay") {
    has("vdb", 8, "/overlay", {{"backing1", "/b"}});
    CHECK(planned().disks.at("vdc").from == "vda");
    CHECK(planned().disks.at("vdb").source == "/overlay");
  }
  SECTION("another clone of the same template") {
    saved.devices["disk/vdb"].details["backing1"] = "/template";
    has("vdb", 8, "/clone", {{"backing1", "/template"}});
    CHECK(refused() == notice::ctl_restore_other_disk);
  }
  SECTION("a removed disk") {
    CHECK(refused() == notice::ctl_restore_disk_missing);
  }
}

TEST_CASE_METHOD(RestoredInPlace,
                 "restore in place: a disk that the guest lacked must be confirmed") {
  saved.disks[1].state = PointDiskState::excluded;
  has("vda", 1, "/a");
  has("vdb", 2, "/b");
  has("vdc", 3, "/c");
  CHECK(planned().unconfirmed == Targets{"vdc"});
  choice.keep = {"vdc"};
  const InPlacePlan plan = planned();
  CHECK((plan.disks.size() == 1 && !plan.skips_disk && plan.unconfirmed.empty()));
  CHECK(plan.differences == std::vector{notice::ctl_restore_disk_kept("vdb", "/b"),
                                        notice::ctl_restore_disk_kept("vdc", "/c")});
  choice.keep = {"vda"};
  CHECK(refused() == notice::ctl_restore_cannot_keep);
}

TEST_CASE("point disks: only an expected disk that is not excluded can be missing") {
  const KnownDisk system{DiskId(1), "/a", "vda", true, true};
  const KnownDisks known{{system,
                          {DiskId(2), "/ejected", "vdb", false, true},
                          {DiskId(3), "/scratch", "vdc", false, true, true},
                          {DiskId(4), "/pending", "vdd"}}};
  const PointDisks disks = disks_of_point(known, {{"vda", system}}, {"vda"});
  CHECK(targets_of(disks, PointDiskState::stored) == Targets{"vda"});
  CHECK(missing_targets(disks) == Targets{"vdb"});
}

}  // namespace point_disks_test
