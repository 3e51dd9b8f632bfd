// Findings about the configuration of this host, for `clusterctl doctor` and the daemon's startup.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Corosync's quorum settings.
CLUSTERD_NOTICE(corosync_quorum_ok, (), "The cluster keeps quorum if any one node fails");
CLUSTERD_NOTICE(corosync_unsafe_option, (option),
                "{option} is not supported: it discounts unreachable nodes that have not been "
                "fenced, so two partitions could act at the same time. Remove it from the `quorum` "
                "section, and use a quorum device (corosync-qdevice) instead");
CLUSTERD_NOTICE(corosync_two_node_mismatch, (nodes),
                "two_node is set, but the cluster has {nodes:% node|% nodes}. Remove it from the "
                "`quorum` section");
CLUSTERD_NOTICE(corosync_two_node_missing, (),
                "The cluster has two nodes, but neither two_node nor a quorum device: if one node "
                "fails, the other loses quorum and recovers no VMs. Set `two_node: 1` or add a "
                "quorum device");
CLUSTERD_NOTICE(corosync_even_nodes, (nodes),
                "The cluster has {nodes} nodes and no quorum device: after an even split, neither "
                "half has quorum. Add a quorum device (corosync-qdevice) on a separate machine");
CLUSTERD_NOTICE(corosync_two_node_without_wait_for_all, (),
                "two_node is set without wait_for_all: two nodes that boot while disconnected "
                "will fence each other. Remove `wait_for_all: 0`");

// The quorum device.
CLUSTERD_NOTICE(qdevice_voting, (), "The quorum device is responding and votes for this node");
CLUSTERD_NOTICE(qdevice_not_running, (),
                "The quorum device has no vote because corosync-qdevice is not running on this "
                "node. Run `systemctl enable --now corosync-qdevice`");
CLUSTERD_NOTICE(qdevice_not_responding, (),
                "The quorum device is not responding, and will not help if nodes fail. Check that "
                "corosync-qnetd is running and that port 5403 is open. `corosync-qdevice-tool -s` "
                "shows the status");
CLUSTERD_NOTICE(qdevice_not_voting, (),
                "The quorum device does not vote for this node: it is unreachable, or votes for "
                "another partition. `corosync-qdevice-tool -s` shows the status");
CLUSTERD_NOTICE(qdevice_ffsplit_odd_nodes, (nodes),
                "ffsplit is used with {nodes} nodes: with an odd number, the quorum device adds no "
                "fault tolerance, and its loss reduces it. Remove the `device` section, or set "
                "`algorithm: lms`");
CLUSTERD_NOTICE(qdevice_ffsplit_votes, (votes),
                "ffsplit needs exactly one vote, but the quorum device has {votes}. Set `votes: 1` "
                "in the `device` section");
CLUSTERD_NOTICE(qdevice_lms_votes, (nodes, votes),
                "lms is used with {nodes} nodes and a quorum device that has {votes:% vote|% votes}"
                ": the last node would not have quorum. Remove `votes` from the `device` section");
CLUSTERD_NOTICE(qdevice_lms_without_wait_for_all, (),
                "lms is used without wait_for_all: rebooted nodes would not wait for the last "
                "surviving node, so clusterd starts no VMs with fewer than half of the nodes. Set "
                "`wait_for_all: 1`");
CLUSTERD_NOTICE(qdevice_timeout_too_long, (detection, milliseconds),
                "The quorum device takes {detection} to detect a failed node, which delays every "
                "failover. Set `timeout: {milliseconds}` in the `device` section");

// Corosync's links and timeouts.
CLUSTERD_NOTICE(corosync_links_ok, (links), "Every pair of nodes has {links} links");
CLUSTERD_NOTICE(corosync_not_knet, (transport),
                "The transport {transport} supports only one link and no encryption. Use knet");
CLUSTERD_NOTICE(corosync_single_link, (),
                "Corosync has only one link, so a switch reboot splits the cluster. Give every "
                "node a ring1_addr in a network that shares no switch with the first");
CLUSTERD_NOTICE(corosync_authenticated, (), "Corosync traffic is authenticated");
CLUSTERD_NOTICE(corosync_not_authenticated, (),
                "Corosync traffic is not authenticated, so any machine that can reach the cluster "
                "network can run commands as root on every node. Run corosync-keygen, and set "
                "crypto_hash and crypto_cipher in corosync.conf");
CLUSTERD_NOTICE(corosync_detection_time, (total, token, consensus),
                "Corosync removes an unreachable node after {total} (token {token}, consensus "
                "{consensus})");
CLUSTERD_NOTICE(corosync_token_too_short, (times),
                "{times}, so a busy node may be removed by mistake. Use a token of at least 1 s");
CLUSTERD_NOTICE(corosync_token_too_long, (times),
                "{times}, so its VMs are down for at least that long. Set `token: 1500` and "
                "`token_coefficient: 125` in corosync.conf");

// Disk locks. `vms` is a locks_vm_list.
CLUSTERD_NOTICE(locks_vm_list, (names, more), "{names}{more:? and % more}");
CLUSTERD_NOTICE(locks_files, (vms, manager),
                "The disk files of {vms} are locked by QEMU{manager:? and %}. The locks apply to "
                "all hosts if the file system supports POSIX locks across hosts, but not on NFSv3");
CLUSTERD_NOTICE(locks_nfs_released, (server),
                "If this host fails, another node asks the NFS server {server} to release its "
                "locks. If the server accepts, a failover need not wait for the lease");
CLUSTERD_NOTICE(locks_nfs_leased, (server, cause),
                "If this host fails, its VMs wait until its lease on the NFS server {server} has "
                "expired, because {cause}");
CLUSTERD_NOTICE(locks_nfs_needs_reboot, (),
                "the server was mounted before this boot had its own NFS client owner. Reboot this "
                "host");
CLUSTERD_NOTICE(
    locks_nfs_own_id, (id),
    "its NFS client owner has the id \"{id}\" instead of the boot id. Remove the "
    "setting of nfs4_unique_id or of /sys/fs/nfs/net/nfs_client/identifier, and reboot");
CLUSTERD_NOTICE(locks_nfs_refused, (),
                "the server has refused a release, or the cluster has not finished its upgrade");
CLUSTERD_NOTICE(locks_nfs_old_version, (), "it mounts with NFSv4.0. Use vers=4.1 or vers=4.2");
CLUSTERD_NOTICE(locks_nfs_keytab, (file),
                "it has the Kerberos keytab {file}, so no other node may release its locks");
CLUSTERD_NOTICE(locks_nfs_secured, (),
                "it mounts with Kerberos or TLS, so no other node may release its locks");
CLUSTERD_NOTICE(locks_nfs_transport, (),
                "it does not mount over TCP, or uses a link-local address");
CLUSTERD_NOTICE(locks_nfs_too_many, (limit), "it mounts more than {limit} NFSv4 servers");
CLUSTERD_NOTICE(locks_nfs_unchecked, (error),
                "Cannot check whether the NFS locks of this host can be released: {error}");
CLUSTERD_NOTICE(locks_devices_in_lockspace, (vms, manager, lockspace),
                "The block devices of {vms} are locked by {manager} in {lockspace}, which must be "
                "the same storage on all hosts");
CLUSTERD_NOTICE(locks_devices_local, (vms),
                "The block devices of {vms} are locked only on the local host. Set lock_manager = "
                "\"lockd\" in /etc/libvirt/qemu.conf, and set file_lockspace_dir in "
                "qemu-lockd.conf to a directory on shared storage");
CLUSTERD_NOTICE(locks_lockd_not_automatic, (vms),
                "The block devices of {vms} are not locked, because lockd locks only disks with a "
                "<lease> in the domain XML. Set auto_disk_leases = 1 in "
                "/etc/libvirt/qemu-lockd.conf");
CLUSTERD_NOTICE(locks_sanlock_not_automatic, (vms),
                "The block devices of {vms} are not locked, because sanlock locks only disks with "
                "a <lease> in the domain XML. Set auto_disk_leases = 1 and a unique host_id in "
                "/etc/libvirt/qemu-sanlock.conf on each host");
CLUSTERD_NOTICE(locks_network_disks, (vms),
                "The network disks of {vms} are not locked by QEMU or libvirt. Only clusterd "
                "prevents a second host from writing to them");
CLUSTERD_NOTICE(locks_shareable_disks, (vms),
                "The shareable disks of {vms} are not locked. Remove <shareable/> unless they hold "
                "a cluster file system");
CLUSTERD_NOTICE(locks_sanlock_watchdog_off, (),
                "sanlock's watchdog is disabled (-w 0 or use_watchdog = 0), so a host that loses "
                "its leases may keep writing. Remove the option, unless clusterd uses this host's "
                "watchdog for self-fencing");

}  // namespace clusterd::notice
