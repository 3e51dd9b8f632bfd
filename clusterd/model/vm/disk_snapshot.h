// Snapshots of the disks of a VM (V14). The data is inside each qcow2 or RBD image, and the cluster
// records which snapshots are complete. The jobs that create, delete and revert to them are those
// of model/data/backup.h, without a repository.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/shared_map.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"

namespace clusterd {

inline constexpr std::size_t kSnapshotsPerVm = 16;
inline constexpr std::size_t kSnapshotDescriptionLimit = 256;        // bytes
inline constexpr std::size_t kDiskSnapshotsLimit = 8 * 1024 * 1024;  // encoded bytes of all records

struct SnapshotDisk {
  std::string source;      // its identity (disk_identity.h)
  std::uint64_t size = 0;  // bytes, as the guest saw it
  // Of the name of the image's backing file; zero if it has none. The snapshot lacks that data.
  Digest backing{};

  CLUSTERD_FIELDS(s.source, s.size, s.backing);
  friend bool operator==(const SnapshotDisk&, const SnapshotDisk&) = default;
};
using SnapshotDisks = std::map<std::string, SnapshotDisk>;  // by the target that each had

struct DiskSnapshot {
  std::string id;  // 16 hex digits that were never used before
  std::string name;
  std::string description{};
  std::string by{};
  ClusterTime date{};  // by the real calendar
  // All of `disks` have it. Otherwise any disk of the VM may have a part of it.
  bool complete = false;
  bool running = false;   // the guest was active
  bool quiesced = false;  // its file systems were frozen
  SnapshotDisks disks{};
  FirmwareFiles firmware{};   // the replicated ones of that time
  std::uint64_t lineage = 0;  // another DiskRecord::lineage shows that the disks were replaced

  // Returns its name inside the images.
  [[nodiscard]] std::string tag() const { return "clusterd.vm." + id; }

  CLUSTERD_FIELDS(s.id, s.name, s.description, s.by, s.date, s.complete, s.running, s.quiesced,
                  s.disks, s.firmware, s.lineage);
  friend bool operator==(const DiskSnapshot&, const DiskSnapshot&) = default;
};

// Each list has the oldest snapshot first, and is not empty.
using DiskSnapshots = SharedMap<VmId, std::vector<DiskSnapshot>>;

// ---- Requests of clients ----

enum class SnapshotAction : std::uint8_t { create, revert, remove };
constexpr auto yaml_values(SnapshotAction) {
  return schema::values_up_to<SnapshotAction::remove>("create", "revert", "delete");
}

// Opens a task. The reply is that of the task.
struct SnapshotCommand {
  SnapshotAction action = SnapshotAction::create;
  std::string vm{};
  std::string name{};
  std::string description{};   // create
  bool keep_firmware = false;  // revert: the VM keeps its present UEFI variables and TPM state
  bool wait = true;

  CLUSTERD_FIELDS(s.action, s.vm, s.name, s.description, s.keep_firmware, s.wait);
};

// The payload of the reply is a SnapshotListReport.
struct GetSnapshots {
  std::string vm{};     // empty: those of all VMs
  bool binary = false;  // its encoding instead of its JSON

  CLUSTERD_FIELDS(s.vm, s.binary);
};

enum class SnapshotStatus : std::uint8_t { creating, ready, deleting, unusable };
constexpr auto yaml_values(SnapshotStatus) {
  return schema::values_up_to<SnapshotStatus::unusable>("creating", "ready", "deleting",
                                                        "unusable");
}

struct SnapshotReport {
  std::string vm;
  DiskSnapshot snapshot;  // without its firmware files
  SnapshotStatus state = SnapshotStatus::ready;
  std::optional<Notice> reason{};       // why it is not ready
  std::vector<std::string> later{};     // the targets of the VM's writable disks that it lacks
  std::vector<std::string> reverted{};  // the present targets of those that it has

  CLUSTERD_FIELDS(s.vm, s.snapshot, s.state, s.reason, s.later, s.reverted);
};

struct SnapshotListReport {
  bool synced = false;
  std::vector<SnapshotReport> snapshots{};  // by the name of the VM, and then the oldest first

  CLUSTERD_FIELDS(s.synced, s.snapshots);
};

// ---- Log entry ----

// See model/admin.h for the last three members.
struct SnapshotCommandEntry {
  SnapshotCommand request;
  std::uint64_t command = 0;
  std::string by{};
  std::optional<ConfigVersion> authorized_for{};

  CLUSTERD_FIELDS(s.request, s.command, s.by, s.authorized_for);
};

}  // namespace clusterd
