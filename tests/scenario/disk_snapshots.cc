// The commands and conditions for the snapshots that the cluster takes.
#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/snapshots/snapshots.h"
#include "tests/scenario/player.h"
#include "tests/sim/snapshot_workload.h"

namespace clusterd::scenario {

void Player::add_disk_snapshots() {
  // snapshot n1 create|revert|delete vm1 base [--keep-firmware] [--no-wait]
  // snapshot n1 clone vm1 base vdb copy [--no-wait]
  commands_["snapshot"] = [this](const Words& w) {
    const sim::SimNode& at = running_node(word(w, 1));
    const VmId vm = sim::vm_id(vm_number(word(w, 3)));
    const std::string& name = word(w, 4);
    const auto has = [&](const char* option) { return std::ranges::count(w, option) != 0; };
    const auto send = [&](auto command) {
      command.wait = !has("--no-wait");
      reply_ = cluster().request(at.id(), command, std::chrono::minutes(2));
    };
    if (w[2] == "clone") {
      const DiskSnapshot* snapshot = find_snapshot(at.state(), vm, name);
      if (snapshot == nullptr) throw Failure("{} has no snapshot {}", w[3], name);
      return send(sim::volume_clone(vm, *snapshot, word(w, 5), word(w, 6)));
    }
    auto command = sim::snapshot_command(cluster(), value_of<SnapshotAction>(w[2]), vm, name);
    command.vm = vm_name(at.state(), vm);  // it may have been renamed
    command.keep_firmware = has("--keep-firmware");
    send(command);
  };
}

// snapshot vm1 base ready|absent | snapshot vm1 stored 2
std::string Player::check_disk_snapshot(const Words& condition) const {
  const VmId vm = sim::vm_id(vm_number(word(condition, 1)));
  const std::string& wanted = word(condition, 3);
  if (condition[2] == "stored") {
    const auto& stored = cluster().env().world.backups.image("/san/" + condition[1]).snapshots;
    return stored.size() == number(wanted) ? "" : fmt::format("there are {}", stored.size());
  }
  std::optional<SnapshotStatus> expected;
  if (wanted != "absent") expected = value_of<SnapshotStatus>(wanted);
  if (newest() == nullptr) return "no daemon responds";
  std::optional<SnapshotStatus> found;
  for (const SnapshotReport& report : report_snapshots(*newest(), vm).snapshots) {
    if (report.snapshot.name == condition[2]) found = report.state;
  }
  return found == expected ? "" : fmt::format("it is {}", found ? yaml_value(*found) : "absent");
}

}  // namespace clusterd::scenario
