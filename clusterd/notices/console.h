// Notices of the graphical console.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(console_vm_inactive, (vm), "{vm} has no screen, because it is not running");
CLUSTERD_NOTICE(
    console_vm_migrating, (vm),
    "libvirt cannot open the screen of {vm} during its migration: try again afterwards");
CLUSTERD_NOTICE(console_no_vnc, (),
                "the VM has no VNC screen: add `<graphics type='vnc'><listen type='socket'/>"
                "</graphics>` to its domain XML, and restart it");
CLUSTERD_NOTICE(console_needs_administrator, (part),
                "only an administrator may open this screen, because `{part}` in the domain XML "
                "can give its user more than control of the guest");
CLUSTERD_NOTICE(console_too_many, (),
                "too many consoles are open for this user or on this node: close one, or use "
                "another node");
CLUSTERD_NOTICE(console_node_outdated, (),
                "this node cannot check permissions while it lacks quorum or is not synced: use "
                "another node");
CLUSTERD_NOTICE(console_relay_disabled, (node),
                "the VM runs on {node}, and consoles are not relayed if `console_port` is 0 or "
                "Corosync has no key: open the console on {node}");
CLUSTERD_NOTICE(console_node_unreachable, (node, port, error),
                "cannot reach the screen on {node}: {error}. Check that TCP port {port} is open "
                "between the nodes");
CLUSTERD_NOTICE(console_failed, (error), "cannot open the screen: {error}");
CLUSTERD_NOTICE(console_needs_display, (),
                "the graphical console needs a desktop, but neither DISPLAY nor WAYLAND_DISPLAY is "
                "set: run clusterctl with --host on your workstation, or use the web console");
CLUSTERD_NOTICE(console_serial_needs_libvirt, (),
                "The serial console needs access to libvirt, which normally only root has. An "
                "operator can open the screen with --graphical");
CLUSTERD_NOTICE(console_closed, (vm), "The console of {vm} is closed");
CLUSTERD_NOTICE(console_viewer_failed, (error),
                "remote-viewer, from the package virt-viewer, has failed: {error}");

}  // namespace clusterd::notice
