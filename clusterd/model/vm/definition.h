// The devices with which a VM really runs (protocol R31). Tools such as virsh switch the disks of a
// running domain and attach devices to it. The cluster records each such change, and applies it to
// the declared XML at every later start. The removal of a declared device is an exception
// (LiveChanges::ejected).
#pragma once

#include <cstddef>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/cpu.h"
#include "clusterd/model/vm/disk_ids.h"

namespace clusterd {

struct RunningDevice {
  DeviceSignature signature;
  std::optional<DeviceFacts> facts{};  // set if the device has an entry in DomainFacts::devices
  // The element, followed by its SCSI controller if it has one. It contains no password. It is
  // empty if it was too large to be recorded.
  std::string xml{};

  CLUSTERD_FIELDS(s.signature, s.facts, s.xml);
  friend bool operator==(const RunningDevice&, const RunningDevice&) = default;
};

// Both have the keys of Signatures. A change without a value is a detached device.
using RunningDevices = std::map<std::string, RunningDevice>;
using DeviceChanges = std::map<std::string, std::optional<RunningDevice>>;

// The devices of an active domain. For an absent domain, they are the ones that its node saved
// (KeepDevices) or that the libvirt hook saved when the domain stopped.
struct ObservedDevices {
  RunningDevices devices;
  bool saved = false;                // the node's disk has a copy of the devices of this VM
  std::optional<OpId> started_by{};  // from the domain's metadata
  // The keys of the disks on which this daemon has seen a block job that can change their source,
  // with no removal of a device since.
  std::set<std::string> block_jobs{};
  // By key: the destination of each block copy or commit that is ready for its pivot.
  std::map<std::string, std::string> ready_copies{};

  CLUSTERD_FIELDS(s.devices, s.saved, s.started_by, s.block_jobs, s.ready_copies);
  friend bool operator==(const ObservedDevices&, const ObservedDevices&) = default;
};

// A writable disk that a VM's last run had on `node`, which failed before it could report the disk.
// The VM has been started without that disk since.
struct MissedDisk {
  NodeId node;
  std::string source;

  CLUSTERD_FIELDS(s.node, s.source);
  friend bool operator==(const MissedDisk&, const MissedDisk&) = default;
};

// Whether the CPU that libvirt enforces in a migration has the feature `ht`. It matters only for a
// guest with several cores or threads in a socket (engine/vm/constraints/core_flag.h).
enum class CoreFlag : std::uint8_t { irrelevant, absent, present };
constexpr CoreFlag enum_last(CoreFlag) {
  return CoreFlag::present;
}

// How a VM runs, as opposed to how it is declared.
struct VmDefinition {
  // The disks that the guest may be writing to. No other VM may be declared with them.
  std::set<std::string> disks;
  Resources started_with;  // the size of the current or last run; zero: unknown
  // The devices of the current or last run. A declaration that differs from them without an entry
  // in `changes` is pending (reconfiguration.h).
  Signatures running;
  DeviceChanges changes;                     // where the next start differs from the declaration
  std::optional<DomainFacts> effective;      // the declaration with `changes`, if there are any
  std::map<std::string, MissedDisk> missed;  // by device key
  // The other VMs that have one of its writable disks because of a change, each with that disk.
  std::map<VmId, std::string> shared_with;
  // The declared OCF resources, in start order. While the VM has a holder, none is removed (R35).
  std::vector<std::string> resources;
  // The machine type of the current or last run; empty: unknown. It is the declared one until the
  // node has reported to which version libvirt has resolved an alias such as `pc`.
  std::string machine{};
  CoreFlag core_flag = CoreFlag::irrelevant;  // as the node has reported it for this run
  std::optional<RunningCpu> cpu{};            // see running_cpu()

  CLUSTERD_FIELDS(s.disks, s.started_with, s.running, s.changes, s.effective, s.missed,
                  s.shared_with, s.resources, s.machine, s.core_flag, s.cpu);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 9 : 11; }
  friend bool operator==(const VmDefinition&, const VmDefinition&) = default;
};

// A writable disk that a VM no longer uses.
struct FormerDisk {
  std::string source;
  // The disk to which the running guest was switched, so that `source` is outdated. It is empty if
  // `source` was only detached or removed from the declaration.
  std::string successor;
  ClusterTime since;

  CLUSTERD_FIELDS(s.source, s.successor, s.since);
  friend bool operator==(const FormerDisk&, const FormerDisk&) = default;
};
// Oldest first. The entries of a VM remain after it is deleted, because it may be declared again.
using FormerDisks = std::map<VmId, std::vector<FormerDisk>>;

inline constexpr std::size_t kFormerDisksPerVm = 64;
// The encoded size, for all VMs together, of the recorded XML and of the former disks.
inline constexpr std::size_t kRecordedXmlLimit = 4 * 1024 * 1024;
inline constexpr std::size_t kFormerDisksLimit = 1024 * 1024;

// Log entry: the devices of a VM on the sender differ from VmDefinition::running by `changes`.
struct ReportDevices {
  VmId vm;
  Generation generation;  // the VM's when the libvirt query began (R7)
  DeviceChanges changes;
  bool late = false;  // they were saved before the sender lost the VM by a failure or a reboot
  // The keys in `changes` of the writable disks for which the sender has seen no block job. A new
  // source there may be an image that was attached after the removal of the disk.
  std::set<std::string> unexplained{};

  CLUSTERD_FIELDS(s.vm, s.generation, s.changes, s.late, s.unexplained);
};

// The part of the reply to ExportDomain that describes the domain.
struct ExportedDomain {
  std::string declared;
  DeviceChanges changes;
  KnownDisks disks{};

  CLUSTERD_FIELDS(s.declared, s.changes, s.disks);
};

// Saves devices that are not in the log yet on this node's disk, so that a power cut does not hide
// the change. Without `devices`, it deletes that copy. There is no reply.
struct KeepDevices {
  VmId vm;
  std::optional<RunningDevices> devices{};
  bool stopped = false;  // also delete what the hook saved when the domain stopped

  CLUSTERD_FIELDS(s.vm, s.devices, s.stopped);
};

}  // namespace clusterd
