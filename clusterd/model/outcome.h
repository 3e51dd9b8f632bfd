// The outcomes of operations and the observed states of hosts and domains. `unknown` is a value: a
// start that timed out may have succeeded, and a fence that timed out confirms nothing. No code may
// convert it to one of the other values.
#pragma once

#include <cstdint>

namespace clusterd {

enum class Outcome : std::uint8_t { done, failed_without_effect, unknown };
constexpr Outcome enum_last(Outcome) {
  return Outcome::unknown;
}

// The power status that a fence device reports. `unknown`: no reply, or an ambiguous one.
enum class Power : std::uint8_t { on, off, unknown };
constexpr Power enum_last(Power) {
  return Power::unknown;
}

// The state of a domain on one node. `absent` means that libvirt has no such active domain and that
// no process has its UUID (protocol rule R23). `paused_incoming` is the target of an unfinished
// migration.
enum class DomainState : std::uint8_t {
  absent,
  running,
  paused,
  paused_io_error,
  paused_incoming,
  shutting_down,
  crashed,  // the domain exists, but the guest has panicked
  unknown,  // a QEMU process has the UUID, but libvirt has no such active domain
};
constexpr DomainState enum_last(DomainState) {
  return DomainState::unknown;
}

// Why a domain stopped or paused, according to libvirt's event; `none` if that is not known.
enum class StopCause : std::uint8_t {
  none,
  guest_shutdown,  // the guest powered itself off, which is not a failure
  destroyed,       // by clusterd or another libvirt client
  crashed,         // guest panic
  failed,          // QEMU died
  migrated,
};
constexpr StopCause enum_last(StopCause) {
  return StopCause::migrated;
}

// The result of a guest's health checks. `none`: it has no checks, or none has ever passed.
enum class Health : std::uint8_t {
  none,
  booting,  // not every check has passed since the start
  healthy,
  degraded,      // the guest agent does not respond, but the guest does disk or network I/O
  suspect,       // a check has failed, but not yet reached its failure threshold
  unhealthy,     // a check has reached its failure threshold
  unknown,       // a check was not run (CheckOutcome::unknown), and no other check fails
  unchecked,     // only in reports, where it replaces `none` for an active VM
  agent_silent,  // only in reports: the default check has failed for its `alarm_after`
  boot_overdue,  // only in reports: an expected check has not passed within `boot_grace`
  unproven,      // only in reports: a declared check has never passed
};
constexpr Health enum_last(Health) {
  return Health::unproven;
}

}  // namespace clusterd
