// Which VMs need a declared heartbeat device (R38).
#include "clusterd/model/config/heartbeat_gap.h"

#include "clusterd/notices/config.h"
#include "tests/support/catch.h"

namespace heartbeat_gap_test {

using namespace clusterd;

TEST_CASE("heartbeat gap: a VM on a LUN or on iSCSI needs a heartbeat device") {
  Configuration config;
  config.nodes["n1"];
  config.nodes["n2"];
  const Need disk =
      GENERATE(Need{NeedKind::writable_device, "/dev/disk/by-id/wwn-1"},
               Need{NeedKind::network_disk, "iscsi:iqn/1", {{need_detail::kWritable, "yes"}}});
  config.vms["db"].domain.devices["disk/vda"].needs = {disk};
  config.cluster.storage_heartbeats["san"] = "/dev/san";
  REQUIRE(heartbeat_gap(config) == notice::config_heartbeat_missing);
  SECTION("unless it requires a storage with heartbeats") {
    config.vms["db"].policy.requires_ = {"san"};
  }
  SECTION("unless its disk is a file") {
    config.vms["db"].domain.devices["disk/vda"].needs = {{NeedKind::writable_file, "/srv/db"}};
  }
  SECTION("unless it has only one node") {
    config.vms["db"].policy.placement.emplace().allow = {"n1"};
  }
  SECTION("unless it requires what only one node provides") {
    config.nodes["n1"].provides = {"local"};
    config.vms["db"].policy.requires_ = {"local"};
  }
  SECTION("unless the loss of a storage is only to be reported") {
    config.cluster.conditions.on_storage_loss = OnStorageLoss::alert;
  }
  CHECK_FALSE(heartbeat_gap(config));
}

TEST_CASE("heartbeat gap: what a resource activates needs a heartbeat device") {
  Configuration config;
  config.nodes["n1"];
  config.nodes["n2"];
  OcfResource& resource = config.resources["data"];
  resource.agent = "ocf:heartbeat:Filesystem";
  resource.parameters = {{"device", "/dev/vg/db"}, {"directory", "/srv/db"}};
  config.vms["db"].policy.resources = {"data"};
  auto& needs = config.vms["db"].domain.devices["disk/vda"].needs;
  needs = {{NeedKind::writable_file, "/srv/db/disk"}};
  REQUIRE(heartbeat_gap(config) == notice::config_heartbeat_missing);
  SECTION("unless the VM requires a storage with heartbeats") {
    config.cluster.storage_heartbeats["san"] = "/dev/san";
    config.vms["db"].policy.requires_ = {"san"};
    CHECK_FALSE(heartbeat_gap(config));
  }
  SECTION("unless it is on DRBD") {
    resource.parameters["device"] = "/dev/drbd0";
    CHECK_FALSE(heartbeat_gap(config));
  }
  SECTION("unless the disk is elsewhere") {
    needs = {{NeedKind::writable_file, "/srv/vms/disk"}};
    CHECK_FALSE(heartbeat_gap(config));
  }
  SECTION("also with a device and any agent") {
    needs = {{NeedKind::writable_device, "/dev/vg/db"}};
    for (const char* agent : {"ocf:heartbeat:LVM-activate", "ocf:heartbeat:IPaddr2"}) {
      resource.agent = agent;
      CHECK(heartbeat_gap(config) == notice::config_heartbeat_missing);
    }
  }
}

TEST_CASE("heartbeat gap: a volume counts if its pool has block devices") {
  Configuration config;
  config.nodes["n1"];
  config.nodes["n2"];
  auto& needs = config.vms["db"].domain.devices["disk/vda"].needs;
  needs = {{NeedKind::pool_volume, "san/db", {{need_detail::kWritable, "yes"}}}};
  CHECK(heartbeat_gap(config, {"san"}) == notice::config_heartbeat_missing);
  CHECK_FALSE(heartbeat_gap(config, {"other"}));
  needs = {{NeedKind::pool_volume, "san/iso"}};
  CHECK_FALSE(heartbeat_gap(config, {"san"}));
}

}  // namespace heartbeat_gap_test
