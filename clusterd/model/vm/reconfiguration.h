// Declared changes that take effect while a VM runs (docs/design/devices.md#live-changes). A change
// is named by the key of its device in Signatures, or by one of the keys in device_signature.h.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/vm/definition.h"

namespace clusterd {

// Linux uses hot-plugged memory only in aligned blocks of at least this size.
inline constexpr std::uint64_t kLiveMemoryStep = 128 << 20;

// Returns the multiple of bytes by which a guest that has started with `boot_memory` can grow.
// Linux uses blocks of up to 2 GiB if its memory ends at 64 GiB or above, and that end includes a
// gap of up to 2 GiB for devices.
[[nodiscard]] constexpr std::uint64_t memory_growth_step(std::uint64_t boot_memory) {
  constexpr std::uint64_t kLargeStep = std::uint64_t{2} << 30;
  return boot_memory < 31 * kLargeStep ? kLiveMemoryStep : kLargeStep;
}

// "online/memory" and "online/vcpu" bring online what the VM already has. The `from` of such a
// change has the amount before the addition.
inline constexpr std::string_view kOnlineKey = "online/";
inline constexpr std::uint32_t kGuestGrowthLevel = 4;  // the feature level of that, and of the step

// Returns the key of the device that a change concerns, such as disk/vda for size/vda.
[[nodiscard]] inline std::string device_of_change(const std::string& key) {
  if (key.starts_with(kOnlineKey)) return key.substr(kOnlineKey.size());
  return key.starts_with(kDiskSizeKey) ? std::string(kDiskKey) + key.substr(kDiskSizeKey.size())
                                       : key;
}

// A side without a value has no such device.
struct DeclaredChange {
  std::optional<DeviceSignature> from{};  // as the VM runs
  std::optional<DeviceSignature> to{};    // as it would start
  std::uint64_t disk_size = 0;            // for kDiskSizeKey: the minimum, in bytes

  CLUSTERD_FIELDS(s.from, s.to, s.disk_size);
  friend bool operator==(const DeclaredChange&, const DeclaredChange&) = default;
};
using DeclaredChanges = std::map<std::string, DeclaredChange>;

struct ChangeAttempt {
  DeclaredChange change;
  std::optional<Notice> failure{};  // if set, the same change is not tried again
  // It may still take effect, for example when the guest releases a device, and must then not be
  // mistaken for a change with virsh.
  bool unsettled = true;

  CLUSTERD_FIELDS(s.change, s.failure, s.unsettled);
  friend bool operator==(const ChangeAttempt&, const ChangeAttempt&) = default;
};

// An open task of the kind `reconfigure`.
struct Reconfiguration {
  OpId id;
  NodeBoot executor;
  Incarnation incarnation;  // of the executor's daemon
  DeclaredChanges changes;

  CLUSTERD_FIELDS(s.id, s.executor, s.incarnation, s.changes);
  friend bool operator==(const Reconfiguration&, const Reconfiguration&) = default;
};

// Memory or vCPUs that were added to a run, and that its guest may not use yet.
struct OfflineGrowth {
  std::uint64_t from = 0;  // the bytes or the vCPUs before the addition
  ClusterTime since{};     // of the holder's last report before that, which is recent during a boot
  std::uint32_t tries = 0;  // tasks with kOnlineKey to which the guest agent has not replied

  CLUSTERD_FIELDS(s.from, s.since, s.tries);
  friend bool operator==(const OfflineGrowth&, const OfflineGrowth&) = default;
};

// Belongs to one run of a VM. Every start resets it.
struct LiveChanges {
  bool pending = false;  // the run differs from the next start
  std::optional<Reconfiguration> task{};
  std::map<std::string, ChangeAttempt> attempts{};  // that have not taken effect
  Resources reserved{};                             // the size to which an attempt may grow the VM
  // The bytes that are ensured, by change key. A disk whose mirror grows during this run has an
  // entry, which is 0 at first.
  std::map<std::string, std::uint64_t> disk_sizes{};
  // The entries of DomainFacts::settings that the run has, where the declaration has others.
  std::map<std::string, Digest> settings{};
  // The keys of the declared devices that the run has lost without a declaration. A guest can eject
  // a device, with the same event as `virsh detach-device`, so the next start has them again.
  std::set<std::string> ejected{};
  // The name of the domain if the VM was renamed during this run (V17); otherwise empty.
  std::string domain_name{};
  std::map<std::string, OfflineGrowth> offline{};  // by kMemoryKey and kVcpuKey

  CLUSTERD_FIELDS(s.pending, s.task, s.attempts, s.reserved, s.disk_sizes, s.settings, s.ejected,
                  s.domain_name, s.offline);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 7 : 9; }
  friend bool operator==(const LiveChanges&, const LiveChanges&) = default;
};

// Log entry: the holder of the VM is to make those of its declared changes that are possible now.
struct ReconfigureVm {
  VmId vm;

  CLUSTERD_FIELDS(s.vm);
};

enum class ChangeError : std::uint8_t {
  failed,        // without effect, except that some of the vCPUs or of the memory may have changed
  not_released,  // the guest has not released the device yet
  unknown,       // libvirt has not replied, so the change may still take effect
};
constexpr ChangeError enum_last(ChangeError) {
  return ChangeError::unknown;
}

struct ChangeFailure {
  ChangeError error = ChangeError::unknown;
  std::string detail{};  // the hypervisor's message

  CLUSTERD_FIELDS(s.error, s.detail);
};

// The reply to DispatchReconfiguration. It becomes a log entry once the log has the VM's devices.
struct ReconfigurationEnded {
  OpId op;
  VmId vm;
  std::map<std::string, ChangeFailure> failures{};  // all other changes are done
  bool declined = false;  // nothing was tried, because the changes were no longer due
  // The changes whose memory or vCPUs may be offline, because the guest agent has not replied.
  std::set<std::string> offline{};

  CLUSTERD_FIELDS(s.op, s.vm, s.failures, s.declined, s.offline);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 4 : 5; }
};

// Makes each change whose device is still as in `from`. A repetition has no further effect.
struct DispatchReconfiguration {
  OpId op;
  VmId vm;
  std::string name;
  std::string xml;  // as declared
  DeclaredChanges changes;
  Duration timeout{0};  // no call to libvirt begins after this time

  CLUSTERD_FIELDS(s.op, s.vm, s.name, s.xml, s.changes, s.timeout);
};

}  // namespace clusterd
