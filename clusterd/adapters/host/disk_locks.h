// Examines the locks that prevent two hosts from writing to one disk: QEMU's image locks and
// libvirt's lock manager. `clusterctl doctor` reports them; clusterd does not rely on them.
#pragma once

#include <string>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd::host {

// This host's lock settings. Sources: sanlock(8), and the comments in /etc/libvirt/qemu.conf,
// qemu-lockd.conf and qemu-sanlock.conf.
struct DiskLocks {
  std::string manager;           // "lockd" or "sanlock"; empty if there is none
  std::string lockspace;         // the directory of the locks; empty if they are on the disks
  bool automatic = true;         // disks without a <lease> in the domain XML are also locked
  bool sanlock_watchdog = true;  // sanlock resets a host that loses its leases
};

// Reads the files below `etc`. A missing file gives the defaults.
[[nodiscard]] DiskLocks read_disk_locks(const std::string& etc = "/etc");

struct LockFinding {
  bool gap = false;  // only clusterd prevents a second host from writing
  Notice notice;
};

// Returns one finding for each kind of disk that a declared VM uses, and one if sanlock's watchdog
// is disabled. Does no I/O.
[[nodiscard]] std::vector<LockFinding> evaluate_disk_locks(const DiskLocks& locks,
                                                           const Configuration& config);

}  // namespace clusterd::host
