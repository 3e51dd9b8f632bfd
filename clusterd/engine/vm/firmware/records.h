// Queries on the replicated firmware state (R32).
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "clusterd/model/state.h"

namespace clusterd {

// The snapshot budget reserves this many bytes of ciphertext for each VM that has firmware state.
// Larger states share kFirmwareSurplus, so that no guest can displace a state of ordinary size.
inline constexpr std::size_t kFirmwareAllowance = 24 * 1024;
inline constexpr std::size_t kFirmwareSurplus = 8 * 1024 * 1024;
// The space for the metadata of libvirt's snapshots and checkpoints, for all VMs together.
inline constexpr std::size_t kSnapshotMetadataLimit = 4 * 1024 * 1024;

// The interval between the captures of a guest that keeps writing.
inline constexpr Duration kFirmwareInterval{10000};

enum class FirmwareRole : std::uint8_t {
  none,    // the node's files may be stale, or belong to a copy that has never run
  offers,  // the VM is newly declared, and the newest files on any node become its state
  owns,    // the guest runs or last ran there, and nowhere else
};

// Returns the replicated state of one set of files of a VmState, which may be const.
[[nodiscard]] auto& replicated_files(auto& vm, FileSet set) {
  return set == FileSet::firmware ? vm.firmware : vm.disks.snapshots;
}

// Returns what the files on `host` mean for the VM.
[[nodiscard]] FirmwareRole firmware_role(const VmState& vm, const NodeBoot& host,
                                         FileSet set = FileSet::firmware);

// Returns whether the VM is declared with UEFI or an emulated TPM, or has had either.
[[nodiscard]] bool has_firmware(const ClusterState& state, const VmState& vm);

// Returns whether a node has reported snapshots or checkpoints of the VM, or a problem with them.
[[nodiscard]] bool has_snapshots(const VmState& vm);

// Returns the value of FirmwareState::report for a report. It ignores modification times, so that a
// file that is rewritten with the same content causes no log entry.
[[nodiscard]] Digest report_digest(const ReportFirmware& report);

// Returns whether `offered` is newer than the VM's file of that kind, or the VM has none.
[[nodiscard]] bool is_newer(const FirmwareState& firmware, FirmwareKind kind,
                            const FirmwareFile& offered);

// Returns the number of bytes of ciphertext.
[[nodiscard]] std::size_t content_size(const FirmwareFiles& files);

// Returns `files` with only their paths, locations and modification times.
[[nodiscard]] FirmwareFiles without_content(const FirmwareFiles& files);

// Returns why the newest state exists only on FirmwareState::node, or nullopt.
[[nodiscard]] std::optional<Notice> firmware_problem(const ClusterState& state, const VmState& vm,
                                                     FileSet set);

// Returns whether `node` needs a key that it lacks. For firmware state, a start there would fail.
[[nodiscard]] bool lacks_firmware_key(const VmState& vm, NodeId node, const HostFacts& facts,
                                      FileSet set = FileSet::firmware);

// Returns the bytes that a snapshot needs for the firmware state of the VMs of `config` and of the
// deleted VMs of `state`, however that state grows. Linear in the number of VMs.
[[nodiscard]] std::size_t firmware_budget(const ClusterState& state, const Configuration& config);

}  // namespace clusterd
