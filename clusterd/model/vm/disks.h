// The disks of running VMs: whether their I/O works, and which locks would outlive their QEMU
// (protocol rule R34). State, log entries, events and requests.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/devices.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// A guest that QEMU has paused after an I/O error is DomainState::paused_io_error instead.
enum class DiskIo : std::uint8_t {
  ok,
  failing,  // QEMU has returned an error to the guest, and no write has succeeded since
  hung,     // a request of the guest does not complete
};
constexpr DiskIo enum_last(DiskIo) {
  return DiskIo::hung;
}

// What happens to the lock on a disk if its host fails.
enum class DiskLock : std::uint8_t {
  none,          // there is no lock that outlives the host, or none that clusterd knows of
  removable,     // RBD: the node that starts the VM removes it
  unidentified,  // RBD: the client of QEMU is not known, so the lock stays until Ceph's timeout
  denied,        // RBD: the Ceph user may not blocklist, so no client can remove the lock
  leased,        // NFSv4: the server removes it when the lease expires
  permanent,     // NFSv3: it excludes no other host, or stays until this one has booted again
};
constexpr DiskLock enum_last(DiskLock) {
  return DiskLock::permanent;
}

// How long Ceph keeps the lock of a dead client: the default of osd_client_watch_timeout, plus the
// 5 s for which the next client waits for a reply to each of its requests for the lock.
inline constexpr Duration kRbdLockTimeout{35000};
inline constexpr std::size_t kMaxWatchedDisks = 256;  // of one VM

// The connection of one QEMU process to one RBD image.
struct RbdClient {
  Need disk;            // the image and the credentials, which contain no key
  std::string address;  // IP:PORT/NONCE; Ceph never uses it for another connection

  CLUSTERD_FIELDS(s.disk, s.address);
  friend bool operator==(const RbdClient&, const RbdClient&) = default;
};

struct DiskStatus {
  DiskIo io = DiskIo::ok;
  DiskLock lock = DiskLock::none;
  Duration lease{0};  // how long the lock would delay the next writer, from the host's failure
  std::optional<RbdClient> client{};
  // Why the client is unidentified; empty while that may be temporary. With any other `lock`, why
  // hung I/O cannot be detected.
  std::string problem{};
  bool local = false;  // a file on a local file system, so libvirt refuses a live migration
  std::string nfs_server{};  // with DiskLock::leased: as in NfsMount::server

  CLUSTERD_FIELDS(s.io, s.lock, s.lease, s.client, s.problem, s.local, s.nfs_server);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 6 : 7; }
  friend bool operator==(const DiskStatus&, const DiskStatus&) = default;
};

// By the name of the target, such as vda. Omits the disks whose status is the default.
using DiskStatuses = std::map<std::string, DiskStatus>;

// A hung QEMU is reported within this time. That leaves room for the diagnostics before a stop.
inline constexpr Duration kQemuHangDetection{30000};

// Event and log entry: the disks of a VM that is active on the sender. Sent after every change.
struct ReportDisks {
  VmId vm;
  Generation generation;  // as given in WatchDisks
  DiskStatuses disks;
  bool qemu_hung = false;   // QEMU's monitor does not reply, so the I/O status may be outdated
  bool qemu_in_io = false;  // it hangs, and one of its threads waits for a storage in the kernel

  CLUSTERD_FIELDS(s.vm, s.generation, s.disks, s.qemu_hung, s.qemu_in_io);
};

// Event and log entry: the result of ReleaseLocks.
struct LocksReleased {
  VmId vm;
  OpId op;
  std::vector<std::string> blocklisted;  // the clients that had a lock
  std::string problem;                   // why a lock was not removed; empty if none remains

  CLUSTERD_FIELDS(s.vm, s.op, s.blocklisted, s.problem);
};

// The part of a VM's DiskRecord that the reports above fill. It outlives the QEMU process that it
// describes, because the next start needs the clients.
struct WatchedDisks {
  NodeBoot host;          // that sent the last ReportDisks
  Generation generation;  // `disks` is current only while the VM has this generation
  DiskStatuses disks;
  OpId released_by;  // the start to which the last LocksReleased belongs
  ClusterTime released_at;
  std::string release_problem;
  bool qemu_hung = false;   // see ReportDisks; current as long as `disks` is
  bool qemu_in_io = false;  // likewise

  CLUSTERD_FIELDS(s.host, s.generation, s.disks, s.released_by, s.released_at, s.release_problem,
                  s.qemu_hung, s.qemu_in_io);
  friend bool operator==(const WatchedDisks&, const WatchedDisks&) = default;
};

// Starts to watch the disks of a VM that is active on this node. Replaces an earlier request.
struct WatchDisks {
  VmId vm;
  Generation generation;
  DiskStatuses known;      // what the log has for this generation, from an earlier daemon
  bool qemu_hung = false;  // also from the log

  CLUSTERD_FIELDS(s.vm, s.generation, s.known, s.qemu_hung);
};

struct UnwatchDisks {
  VmId vm;

  CLUSTERD_FIELDS(s.vm);
};

// Blocklists each of these clients that has the lock of its image, and removes that lock. They
// belong to a QEMU process that has ended. The reply is LocksReleased.
struct ReleaseLocks {
  VmId vm;
  OpId op;  // the start that needs the images
  std::vector<RbdClient> clients;

  CLUSTERD_FIELDS(s.vm, s.op, s.clients);
};

}  // namespace clusterd
