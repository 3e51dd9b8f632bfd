// The settings of node conditions (docs/guide/health.md#node-conditions).
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "clusterd/base/time.h"
#include "clusterd/model/config/keys.h"

namespace clusterd {

// The response to a condition. Each value includes those before it, except `ignore`.
enum class ConditionPolicy : std::uint8_t {
  ignore,
  alert,
  avoid,                  // an affected VM starts on the node only if no other node can take it
  evacuate,               // the affected VMs migrate live to a node without such a condition
  evacuate_with_restart,  // those with `migration: restart` are restarted there
};
constexpr auto yaml_values(ConditionPolicy) {
  return schema::values_up_to<ConditionPolicy::evacuate_with_restart>(
      "ignore", "alert", "avoid", "evacuate", "evacuate_with_restart");
}

// The response when a node cannot establish the outcome of a start (R23). `fence_if_idle` fences
// the node only if it runs no other domain.
enum class OnStuckStart : std::uint8_t { alert, fence_if_idle, fence };
constexpr auto yaml_values(OnStuckStart) {
  return schema::values_up_to<OnStuckStart::fence>("alert", "fence_if_idle", "fence");
}

// The response when a node has lost a storage that another node can write to (R38). `evacuate`
// moves the VMs that can leave, and `fence` also fences the node if a guest hangs.
enum class OnStorageLoss : std::uint8_t { alert, evacuate, fence };
constexpr auto yaml_values(OnStorageLoss) {
  return schema::values_up_to<OnStorageLoss::fence>("alert", "evacuate", "fence");
}

struct ConditionSettings {
  ConditionPolicy guest_network = ConditionPolicy::evacuate;
  ConditionPolicy cluster_link = ConditionPolicy::avoid;
  ConditionPolicy sensor = ConditionPolicy::alert;
  ConditionPolicy external = ConditionPolicy::alert;
  // Overrides the policy of a kind for one subject, such as a bridge, a sensor or an alert.
  std::map<std::string, ConditionPolicy> subjects;
  Duration raise_after{5000};
  Duration clear_after{30000};
  std::set<std::string> probe_bridges;  // on which the nodes test whether they reach each other
  Duration sensor_interval{60000};
  bool leave_ring = true;           // a node whose links stall the ring leaves it
  bool restart_libvirt = true;      // if it hangs
  bool stop_blocking_guest = true;  // disconnects its agent, and kills it after a repetition
  OnStuckStart on_stuck_start = OnStuckStart::fence_if_idle;
  Duration stuck_start_timeout{45000};
  OnStorageLoss on_storage_loss = OnStorageLoss::fence;
  // From the node's last heartbeat. The default is twice the 30 s after which Linux times out a
  // SCSI command, so that multipath has tried another path by then.
  Duration storage_loss_timeout{60000};
  ConditionPolicy disk_space = ConditionPolicy::alert;

  CLUSTERD_KEYS(Key("guest_network", s.guest_network), Key("cluster_link", s.cluster_link),
                Key("sensor", s.sensor), Key("external", s.external),
                Key("subjects", s.subjects, schema::Format().text_keys()),
                Key("raise_after", s.raise_after, as::kDelay),
                Key("clear_after", s.clear_after, as::kDelay),
                Key("probe_bridges", s.probe_bridges, as::kName.items(64)),
                Key("sensor_interval", s.sensor_interval, as::duration(Duration(1000))),
                Key("leave_ring", s.leave_ring), Key("restart_libvirt", s.restart_libvirt),
                Key("stop_blocking_guest", s.stop_blocking_guest),
                Key("on_stuck_start", s.on_stuck_start),
                Key("stuck_start_timeout", s.stuck_start_timeout, as::kTimeout),
                Key("on_storage_loss", s.on_storage_loss),
                Key("storage_loss_timeout", s.storage_loss_timeout, as::duration(Duration(30000))),
                Key("disk_space", s.disk_space));
  friend bool operator==(const ConditionSettings&, const ConditionSettings&) = default;
};

}  // namespace clusterd
