// Which file systems get an automatic heartbeat (R38).
#include "clusterd/engine/vm/readiness/shared_file_systems.h"

#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace shared_file_systems_test {

using namespace clusterd;

namespace {

// The VMs a and b each have a directory of their own in /srv/vms, which n1 and n2 share.
struct SharedBench {
  test::ClusterBuilder cluster;

  SharedBench() {
    cluster.node("n1").node("n2").node("n3");
    for (const std::string name : {"a", "b"}) {
      cluster.vm(name, {.on = "n1"});
      const std::string directory = "/srv/vms/" + name;
      const Need disk{NeedKind::writable_file, directory + "/disk"};
      state().config.vms[name].domain.needs.insert(disk);
      VmReadiness& known = state().vms.at(cluster.vm_id(name)).readiness;
      known.needs = Digest(1);
      known.ready = {NodeId(1), NodeId(2)};
      known.storage.disks[digest_of(disk.name)] = {.directory = directory, .mount_length = 8};
      add_shared_file_systems(state(), state().vms.at(cluster.vm_id(name)), NodeId(2));
    }
  }
  ClusterState& state() { return cluster.state(); }
  std::string path() { return heartbeat_storages(state(), NodeId(1)).at("/srv/vms"); }
};

}  // namespace

TEST_CASE_METHOD(SharedBench, "shared file systems: one heartbeat serves all their directories") {
  CHECK(heartbeat_storages(state(), NodeId(1)).size() == 1);
  CHECK(heartbeat_storages(state(), NodeId(2)) == heartbeat_storages(state(), NodeId(1)));
  CHECK(heartbeat_storages(state(), NodeId(3)).empty());
  state().config.cluster.automatic_heartbeats = false;
  CHECK(heartbeat_storages(state(), NodeId(1)).empty());
}

TEST_CASE_METHOD(SharedBench, "shared file systems: the heartbeat leaves with the disks") {
  prune_shared_file_systems(state());
  CHECK(path().starts_with("/srv/vms/a/"));
  state().config.vms["a"].domain.needs.clear();
  prune_shared_file_systems(state());
  CHECK(path().starts_with("/srv/vms/b/"));
  state().config.vms["b"].domain.needs.clear();
  prune_shared_file_systems(state());
  CHECK(heartbeat_storages(state(), NodeId(1)).empty());
}

TEST_CASE_METHOD(SharedBench, "shared file systems: an unusable heartbeat moves to an active VM") {
  state().vms.at(cluster.vm_id("a")).holders.clear();
  move_unusable_heartbeats(state());
  CHECK(path().starts_with("/srv/vms/a/"));
  cluster.node_state("n2").storages["/srv/vms"].problem = "No such file or directory";
  move_unusable_heartbeats(state());
  CHECK(path().starts_with("/srv/vms/b/"));
}

TEST_CASE_METHOD(SharedBench, "shared file systems: only an agent's own disks get no heartbeat") {
  state().feature_level = 4;
  state().config.resources["data"].agent = "ocf:heartbeat:LVM-activate";
  for (const char* name : {"a", "b"}) state().config.vms[name].policy.resources = {"data"};
  prune_shared_file_systems(state());
  CHECK(path().starts_with("/srv/vms/a/"));
  SECTION("an unknown agent may provide any") {
    state().config.resources["data"].agent = "ocf:site:volume";
  }
  SECTION("older versions exclude all") {
    state().feature_level = 3;
  }
  prune_shared_file_systems(state());
  CHECK(state().shared_file_systems.empty());
}

}  // namespace shared_file_systems_test
