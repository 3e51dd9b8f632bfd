// Notices of `clusterctl doctor` about a node that keeps copies of mirrors.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(doctor_mirroring_ok, (), "DRBD and LVM are ready for mirrored disks");
CLUSTERD_NOTICE(doctor_split_ignores_mirrors, (setting),
                "The quorum device may vote for the node with the stale copy of a mirror, which "
                "then powers off the node with the only current one. Add `heuristics` with `mode: "
                "sync` and `{setting}` to the section `device` of corosync.conf");
CLUSTERD_NOTICE(doctor_mirroring_unchecked, (),
                "DRBD and LVM were not checked. Run doctor as root");
CLUSTERD_NOTICE(doctor_drbd_module_unusable, (cause),
                "Mirrored disks need the kernel module drbd in version 8.4: {cause}. Use the "
                "kernel of the distribution, without drbd-dkms");
CLUSTERD_NOTICE(doctor_drbdadm_failed, (cause),
                "DRBD cannot call its fence-peer handler, so a mirror cannot continue on this node "
                "alone: {cause}. Install drbd-utils, and correct the files in /etc/drbd.d");
CLUSTERD_NOTICE(doctor_drbd_filter_unusable, (cause),
                "The ports of mirrors cannot be filtered, so this node connects none of them: "
                "{cause}. Install nftables, and use a kernel with nf_tables");
CLUSTERD_NOTICE(doctor_drbd_service_enabled, (),
                "drbd.service is enabled, and would connect and disconnect mirrors without the "
                "cluster's agreement. Run `systemctl disable drbd`");
CLUSTERD_NOTICE(doctor_volume_group_unusable, (group, cause),
                "The volume group {group} cannot be used for mirrors: {cause}");
CLUSTERD_NOTICE(doctor_lvm_scans_drbd, (),
                "LVM scans DRBD devices, so it finds the volume groups of guests and hangs while "
                "writes are held. Add \"r|^/dev/drbd|\" to global_filter in /etc/lvm/lvm.conf");

}  // namespace clusterd::notice
