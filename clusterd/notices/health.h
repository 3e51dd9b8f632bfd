// Notices about guest health checks.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// The name of a check, as an argument of the notices below.
CLUSTERD_NOTICE(check_guest_agent, (), "the guest agent check");
CLUSTERD_NOTICE(check_probe, (name), "probe {name}");

// Reasons for the health of a guest.
CLUSTERD_NOTICE(checks_just_started, (), "the health checks have just started");
CLUSTERD_NOTICE(check_not_yet_passed, (check), "{check} has not passed yet");
CLUSTERD_NOTICE(check_never_passed, (check, error),
                "{check} has not passed since the guest started{error:?: %}");
CLUSTERD_NOTICE(check_missing, (check, error), "{check} has not passed{error:?: %}");
CLUSTERD_NOTICE(check_unproven, (check, error), "{check} has never passed{error:?: %}");
CLUSTERD_NOTICE(boot_uses_disks, (), "it is restarted only once its disks have been idle");
CLUSTERD_NOTICE(boot_restarts_exhausted, (),
                "it keeps running because it has reached its restart limit");
CLUSTERD_NOTICE(boot_screenshot, (vm, node),
                "for its screen, run `clusterctl vm diagnostics {vm} --to DIR` on {node}");
CLUSTERD_NOTICE(guest_boot_overdue, (grace, causes),
                "its boot_grace of {grace} is over, and {causes:*; }");
CLUSTERD_NOTICE(check_reboot_loop, (check),
                "{check} has not passed since the guest started, and the guest keeps rebooting");
CLUSTERD_NOTICE(check_failed, (check, count, error),
                "{check} failed {count:once|% times in a row}{error:?: %}");
CLUSTERD_NOTICE(check_not_run, (check, reason), "{check} was not run: {reason}");
CLUSTERD_NOTICE(guest_agent_busy, (),
                "the guest agent does not respond, but the guest has disk or network activity");
CLUSTERD_NOTICE(guest_agent_silent, (time),
                "the guest agent has not responded for at least {time}");
CLUSTERD_NOTICE(alarm_vm_agent_silent, (vm),
                "the guest agent of {vm} has stopped responding. The guest may hang, and is not "
                "restarted because only the agent may have failed");
CLUSTERD_NOTICE(alarm_vm_boot_overdue, (vm, reason), "{vm} has not come up{reason:?: %}");
CLUSTERD_NOTICE(alarm_vm_check_never_passed, (vm, reason),
                "{vm} has a health check that does not protect it{reason:?: %}");
CLUSTERD_NOTICE(vm_came_up_late, (vm, time), "{vm} has come up after {time}");
CLUSTERD_NOTICE(command_reset_health, (vm),
                "The health checks of {vm} are no longer expected until they have passed again");

// Why an unhealthy VM is not restarted. `scope` is a node, a `requires` entry or "profile NAME".
CLUSTERD_NOTICE(correlated_failure_ongoing, (failing, guests, scope),
                "{failing} of {guests} guests of {scope} are failing together. Restarts are "
                "suspended because the cause is probably outside the guests");
CLUSTERD_NOTICE(correlated_failure_recent, (scope),
                "the guests of {scope} have recently failed together. Restarts are suspended "
                "because the cause is probably outside the guests");
CLUSTERD_NOTICE(correlated_failure_serial_restart, (scope),
                "the guests of {scope} are failing together and are restarted one at a time");
CLUSTERD_NOTICE(health_restart_in_maintenance, (node),
                "{node} is drained, so a stopped VM could not be restarted there");

// What happens to a VM whose QEMU hangs.
CLUSTERD_NOTICE(qemu_hang_timeout_pending, (timeout),
                "it will be restarted before the hang has lasted {timeout}");
CLUSTERD_NOTICE(qemu_hang_timed_out, (), "QEMU has exceeded qemu_hang_timeout");
CLUSTERD_NOTICE(qemu_hang_storage_suspect, (node),
                "it is not restarted because the storage of {node} may be the cause");
CLUSTERD_NOTICE(qemu_hang_libvirt_suspect, (node),
                "it is not restarted because libvirt on {node} may be the cause");
CLUSTERD_NOTICE(qemu_hang_during_job, (),
                "it is not restarted while a backup or a migration uses it");

// What happens to a VM that is paused by an I/O error.
CLUSTERD_NOTICE(io_error_no_relocation, (), "on_io_error does not allow a relocation");
CLUSTERD_NOTICE(io_error_will_resume, (), "it will be resumed when its disk is accessible again");
CLUSTERD_NOTICE(io_error_alert_only, (), "no action is taken (on_io_error: alert)");
CLUSTERD_NOTICE(io_error_timeout_pending, (timeout),
                "it will be restarted on another node if its disk remains inaccessible for "
                "{timeout}");
CLUSTERD_NOTICE(io_error_relocations_exhausted, (),
                "it waits for its disk because it has reached the restart.relocations limit");
CLUSTERD_NOTICE(io_error_storage_failed, (nodes),
                "it waits for its disk because guests on {nodes} have I/O errors too, which "
                "indicates a failure of the storage");
CLUSTERD_NOTICE(io_error_awaiting_other_guest, (),
                "it waits until another guest has shown that other nodes can access the storage");

// The repair command, and stops that are no longer needed.
CLUSTERD_NOTICE(repair_command_started, (vm, reason),
                "{vm}: running the repair command{reason:?: %}");
CLUSTERD_NOTICE(repair_command_running, (reason), "the repair command is running{reason:?: %}");
CLUSTERD_NOTICE(repair_command_succeeded, (vm, output),
                "{vm}: the repair command succeeded{output:?: %}");
CLUSTERD_NOTICE(repair_command_failed, (vm, output),
                "{vm}: the repair command failed{output:?: %}");
CLUSTERD_NOTICE(guest_disk_recovered, (), "its disk is working again");
CLUSTERD_NOTICE(guest_recovered_before_stop, (), "the guest is healthy again");

}  // namespace clusterd::notice
