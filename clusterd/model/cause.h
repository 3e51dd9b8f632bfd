// Why the cluster starts, stops or migrates a VM.
#pragma once

#include <cstdint>

namespace clusterd {

enum class Cause : std::uint8_t {
  desired,           // its declaration or a command requires it
  restart_in_place,  // it failed on this node
  relocation,        // it failed too often on another node
  node_lost,         // its node is confirmed dead
  restart_command,   // `vm restart`
  preempted,         // stop: to free capacity for a guaranteed VM; start: capacity is back
  unhealthy,         // stop: its guest fails its health checks
  maintenance,       // its node is being drained
  migrate_command,   // `vm migrate`
  failback,          // its previous node is back, and it has `failback: auto`
  io_error,          // stop: its node cannot access its disk
  balance,           // automatic load balancing
  node_rebooted,     // its node was shut down cleanly and has rejoined with a new boot
  placement_rule,    // it violates a hard placement rule
  make_room,         // another VM needs its place
  evacuation,        // a condition of its node affects it
};
constexpr Cause enum_last(Cause) {
  return Cause::evacuation;
}

// Returns whether the VM leaves its node because that node is being emptied.
constexpr bool empties_node(Cause cause) {
  return cause == Cause::maintenance || cause == Cause::evacuation;
}

// Returns whether the VM is started because the boot on which it ran has ended.
constexpr bool ended_with_node(Cause cause) {
  return cause == Cause::node_lost || cause == Cause::node_rebooted;
}

}  // namespace clusterd
