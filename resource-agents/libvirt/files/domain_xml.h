// Prepares the XML of a declared domain for a start, and reads the XML of an active domain.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/definition.h"
#include "clusterd/model/vm/inventory.h"

namespace clusterd::libvirt {

inline constexpr const char* kMetadataNamespace = "urn:clusterd:metadata:1";

struct StartTag {
  OpId op;
  VmId vm;
  std::string name;
  Generation generation;
  bool reports_panics = false;
  bool drops_io_threads = false;  // see aborts_with_io_threads()
  std::string images{};           // ImageStamps::digest
};

// Returns the XML with which a declared domain is created as a transient domain. The changes are:
// - The name and the UUID are those of `tag`. The metadata gets `tag.op`, which the hook checks.
// - on_poweroff is destroy, so that a guest that shuts down leaves no domain behind.
// - on_reboot is restart. With destroy, a reboot would appear as a final shutdown by the guest.
// - on_crash preserves the guest or dumps its core. The cluster decides on a restart.
// - With `tag.reports_panics`, a panic device is added if the machine supports one.
// - io_uring, whose writes can land undetected after a killed QEMU has exited, becomes 'threads'.
// - With `tag.drops_io_threads`, no disk or controller uses an I/O thread.
// - Emulated TPMs get persistent_state='yes', because libvirt otherwise deletes their state.
// - The capability that prepare_incoming_xml() may have hidden from an adopted domain is restored.
// Fails if the XML is not a domain or has a different UUID.
[[nodiscard]] Result<std::string> prepare_domain_xml(const std::string& declared,
                                                     const StartTag& tag);

enum class GuestFailure { panic, watchdog };
// Returns whether the domain XML makes libvirt dump the guest's memory after this failure. libvirt
// then destroys, restarts or resumes the guest by itself.
[[nodiscard]] bool dumps_core_after(GuestFailure failure, std::string_view xml);

// Returns whether this version of libvirt, as virConnectGetLibVersion() encodes it, lets the paused
// copy on a migration's target open its disks for writing
// (docs/design/vms.md#the-disks-of-the-paused-copy).
[[nodiscard]] constexpr bool activates_disks_early(unsigned long version) {
  return version >= 11'001'000 && version < 12'000'000;
}

// Returns whether this version of QEMU, as virConnectGetVersion() encodes it, can abort when a disk
// in an I/O thread is drained during a capture (docs/design/backups.md#captures).
[[nodiscard]] constexpr bool aborts_with_io_threads(unsigned long version) {
  return version < 10'000'000;
}

// Returns the XML of an incoming migration with `op` in its metadata and with persistent TPM state.
// If the target `activates_early`, the XML also keeps it from the disks until the guest is resumed.
// For `drops_io_threads`, see StartTag. Returns an empty string if the XML is not a domain.
[[nodiscard]] std::string prepare_incoming_xml(const std::string& xml, OpId op,
                                               bool activates_early, bool drops_io_threads = false);

// Returns the XML of a running domain without the element with which prepare_incoming_xml() hides
// a capability, so that it can be declared. Other XML, even invalid XML, is returned unchanged.
[[nodiscard]] std::string adoptable_xml(const std::string& xml);

// Returns true if the domain has an emulated TPM without persistent_state='yes', and false
// otherwise or if the XML is invalid.
[[nodiscard]] bool has_volatile_tpm(std::string_view xml);

struct DomainFacts {
  std::optional<OpId> started_by;
  std::string images;              // StartTag::images; empty after a migration
  bool emulated = false;           // QEMU emulates the processor, without KVM
  bool agent_connected = false;    // the guest has opened the agent's channel
  std::set<std::string> macs;      // in lower case
  std::vector<std::string> disks;  // target names, such as vda
  std::string serial_log;  // the file that receives the serial console; empty if there is none
  std::string machine;
  CoreFlag core_flag = CoreFlag::irrelevant;  // valid for the XML of an active domain
};
[[nodiscard]] DomainFacts read_domain_facts(const std::string& xml);

// Returns the name, size and operating system of a domain. Invalid XML gives default values.
[[nodiscard]] UndeclaredDomain read_undeclared_domain(const std::string& xml);

}  // namespace clusterd::libvirt
