// The devices of a domain, and the resources that a host must provide for them.
// clusterd/domain reads both from the domain's XML, so the engine never parses XML.
#pragma once

#include <compare>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/shared_map.h"
#include "clusterd/model/config/keys.h"

namespace clusterd {

// The comments describe Need::name. Paths are spelled as in the XML.
enum class NeedKind : std::uint8_t {
  writable_file,    // a path
  writable_device,  // the path of a block device
  readable_path,    // a file, device or socket: an ISO, a backing file, a kernel, firmware
  directory,        // a path
  pool_volume,      // POOL/VOLUME, in a libvirt storage pool
  network_disk,     // the identity of the source, as in DeviceFacts::writes
  bridge,           // an interface name; also an Open vSwitch bridge
  host_interface,   // the name of the interface below a macvtap device
  network,          // the name of a libvirt network
  nwfilter,         // the name of a libvirt network filter
  secret,           // a UUID, or a usage ID if the detail `usage` is set
  firmware,         // efi or bios: libvirt selects the firmware
  program,          // the path of the emulator or of virtiofsd, or "swtpm" on the PATH
  huge_pages,       // the page size in KiB; empty: the host's default size
  pci_device,       // an address such as 0000:41:00.0
  usb_device,       // VENDOR:PRODUCT such as 046d:c52b, or BUS/DEVICE such as 001/004
  scsi_device,      // an address such as scsi_host2:0:1:0
  mediated_device,  // a UUID
  host_cpus,        // a set in libvirt's syntax, such as 0-3,^2
  host_numa_nodes,  // a set in libvirt's syntax
  tcp_port,         // a port number on which QEMU listens
  // The VM's name: libvirt must accept the domain's XML. The name is empty in DomainFacts.
  definition,
};
constexpr auto yaml_values(NeedKind) {
  return schema::values_up_to<NeedKind::definition>(
      "writable_file", "writable_device", "readable_path", "directory", "pool_volume",
      "network_disk", "bridge", "host_interface", "network", "nwfilter", "secret", "firmware",
      "program", "huge_pages", "pci_device", "usb_device", "scsi_device", "mediated_device",
      "host_cpus", "host_numa_nodes", "tcp_port", "definition");
}

// The keys of Need::details. A detail that the XML does not give is absent.
namespace need_detail {
inline constexpr const char* kWritable = "writable";  // pool_volume, network_disk: "yes"
// A file, device or volume: "qcow2" if only the header of the image names its backing file.
inline constexpr const char* kProbedFormat = "probed_format";
inline constexpr const char* kFormat = "format";  // writable_device: its format, unless it is raw
inline constexpr const char* kProtocol = "protocol";  // network_disk: rbd, iscsi, nbd, ...
inline constexpr const char* kImage = "image";        // network_disk: the `name` of <source>
inline constexpr const char* kSnapshot = "snapshot";  // network_disk
// network_disk: HOST[:PORT] or socket paths, separated by commas. IPv6 addresses have brackets.
inline constexpr const char* kHosts = "hosts";
inline constexpr const char* kUser = "user";                 // network_disk
inline constexpr const char* kSecretUuid = "secret_uuid";    // network_disk
inline constexpr const char* kSecretUsage = "secret_usage";  // network_disk
inline constexpr const char* kConfigFile = "config_file";    // network_disk
inline constexpr const char* kUsage = "usage";               // secret: ceph, iscsi or volume
inline constexpr const char* kDecrypts = "decrypts";         // secret: "yes" for a disk's key
inline constexpr const char* kSwitch = "switch";             // bridge: "openvswitch"
inline constexpr const char* kVlan = "vlan";  // bridge: "yes" if a Linux bridge must tag the port
inline constexpr const char* kAddress = "address";         // tcp_port: the listen address
inline constexpr const char* kArch = "arch";               // firmware
inline constexpr const char* kMachine = "machine";         // firmware
inline constexpr const char* kSecureBoot = "secure_boot";  // firmware: "yes"
inline constexpr const char* kDigest = "digest";  // definition: of the XML and its recorded changes
// directory: the site whose `journal_dir` it is, if the node must be able to write journals there.
inline constexpr const char* kJournalSite = "journal_site";
// With kJournalSite: the names of some journals that have recovery points, separated by spaces.
inline constexpr const char* kJournals = "journals";
}  // namespace need_detail

// A resource without which a host cannot start a domain. Equal needs have equal check results.
struct Need {
  NeedKind kind = NeedKind::readable_path;
  std::string name;
  std::map<std::string, std::string> details{};
  std::uint64_t bytes = 0;  // huge_pages: the amount of memory

  // Returns the value of a need_detail, or an empty string if it is absent.
  [[nodiscard]] std::string detail(const char* key) const {
    const auto found = details.find(key);
    return found == details.end() ? std::string() : found->second;
  }

  CLUSTERD_FIELDS(s.kind, s.name, s.details, s.bytes);
  friend bool operator==(const Need&, const Need&) = default;
  friend std::strong_ordering operator<=>(const Need&, const Need&) = default;
};

// Sources are named by their identity, which does not depend on the spelling (disk_identity.h).
struct DeviceFacts {
  std::string writes;  // the source that the guest writes; empty: none
  // The sources that it only reads: a read-only source, and then the backing chain from the top.
  std::vector<std::string> reads{};
  bool shareable = false;
  std::set<Need> needs{};  // none for a source with startupPolicy='optional'
  bool transient = false;  // a <transient/> disk: the guest writes to an overlay that ends with it

  CLUSTERD_FIELDS(s.writes, s.reads, s.shareable, s.needs, s.transient);
  friend bool operator==(const DeviceFacts&, const DeviceFacts&) = default;
};

// The key is the element's name, a slash and an identifier that is the same in the declared and in
// the live XML: disk/vda, interface/52:54:00:12:34:56, hostdev/0000:41:00.0, filesystem/TAG.
// Other elements have an entry only if they have a need, which then identifies them.
using Devices = SharedMap<std::string, DeviceFacts>;

inline constexpr std::string_view kDiskKey = "disk/";
inline constexpr std::string_view kInterfaceKey = "interface/";
inline constexpr std::string_view kNvramKey = "nvram";  // <os><nvram>, whose file is not a need

// Returns whether the need is a device of the host that is passed to the guest.
[[nodiscard]] bool is_host_device(const Need& need);

// Returns whether a disk is <transient/>. libvirt cannot migrate such a domain.
[[nodiscard]] bool has_transient_disk(const Devices& devices);

// Returns the MAC addresses of the interfaces, in lower case.
[[nodiscard]] std::set<std::string> macs_of(const Devices& devices);

// Returns the identities of the writable disks that are not <shareable/>, without the NVRAM.
[[nodiscard]] std::set<std::string> exclusive_disks(const Devices& devices);

// Returns the targets of the writable disks that libvirt decrypts, in any layer of their chain.
[[nodiscard]] std::set<std::string> encrypted_disks(const Devices& devices);

}  // namespace clusterd
