// The firmware state of a VM: its UEFI variables and the state of its emulated TPM. libvirt keeps
// both in files on the host, so the cluster replicates them through the log (R32). libvirt's
// metadata of snapshots and checkpoints is replicated in the same way.
//
// The hypervisor adapter encrypts the files. The engine, the log and recordings see only
// ciphertext.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "clusterd/base/digest.h"
#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/strong_id.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// Each set has its own captures, reports and space, so that neither can delay the other.
enum class FileSet : std::uint8_t { firmware, snapshots };
constexpr FileSet enum_last(FileSet) {
  return FileSet::snapshots;
}

// `snapshots` is the only file of FileSet::snapshots. It has no path and no location.
enum class FirmwareKind : std::uint8_t { uefi, tpm2, tpm1, snapshots };
constexpr FirmwareKind enum_last(FirmwareKind) {
  return FirmwareKind::snapshots;
}

// Arbitrary bytes, which are exempt from the validation of text.
struct Ciphertext : std::string {
  using std::string::string;
  Ciphertext() = default;
  explicit Ciphertext(std::string bytes) : std::string(std::move(bytes)) {}
};

// Names a key without revealing it.
using FirmwareKeyId = StrongId<struct FirmwareKeyTag>;
// A random number in a marker file beside a firmware file. Two nodes that read the same number use
// the same file, on shared storage.
using FirmwareLocation = StrongId<struct FirmwareLocationTag>;

inline constexpr std::size_t kFirmwareFileLimit = 128 * 1024;  // bytes, after compression
inline constexpr std::size_t kFirmwareKeyLimit = 64;           // that one node reports

struct FirmwareFile {
  // The newest known file.
  std::string path;
  FirmwareLocation location;
  std::int64_t modified = 0;  // nanoseconds since 1970, by the clock of its file system
  // The newest replicated content; empty if there is none. Equal files give equal ciphertext.
  FirmwareKeyId key;
  Ciphertext content;

  CLUSTERD_FIELDS(s.path, s.location, s.modified, s.key, s.content);
  friend bool operator==(const FirmwareFile&, const FirmwareFile&) = default;
};
using FirmwareFiles = std::map<FirmwareKind, FirmwareFile>;
using FirmwarePaths = std::map<FirmwareKind, std::string>;

struct FirmwareState {
  FirmwareFiles files;
  NodeId node;    // sent the last report; 0 if no node has
  Digest report;  // of that report
  // With either of these two, `files` lacks changes that exist only on `node`.
  DisplayText problem;
  bool no_room = false;  // the cluster state had no room for the report
  bool delayed = false;  // the guest writes so often that its node limits the rate of reports

  CLUSTERD_FIELDS(s.files, s.node, s.report, s.problem, s.no_room, s.delayed);
  friend bool operator==(const FirmwareState&, const FirmwareState&) = default;
};

// Log entry: the firmware files on the sender. A file that is absent, or has no content, leaves the
// replicated content as it is.
struct ReportFirmware {
  VmId vm;
  FirmwareFiles files;
  std::string problem;  // why a file could not be captured; empty if all were
  bool delayed = false;
  FileSet set = FileSet::firmware;

  CLUSTERD_FIELDS(s.vm, s.files, s.problem, s.delayed, s.set);
};

// Reads and encrypts the firmware files of a VM. The reply is FirmwareCaptured.
struct CaptureFirmware {
  VmId vm;
  std::uint64_t query_id = 0;
  // The VM should be running here. Its files must exist, and their next change causes one
  // FirmwareChanged.
  bool active = false;
  // If `paths` is empty, the files are those of the active domain, or else those of `xml` for a
  // domain called `name`.
  FirmwarePaths paths;
  std::string name;
  std::string xml;
  FileSet set = FileSet::firmware;
  // For FileSet::snapshots, these replace the three members above `set`. The first capture of a run
  // defines `logged` in libvirt, unless it was captured with another DiskRecord::run_lineage.
  FirmwareFiles logged{};
  std::uint64_t lineage = 0;

  CLUSTERD_FIELDS(s.vm, s.query_id, s.active, s.paths, s.name, s.xml, s.set, s.logged, s.lineage);
};

struct FirmwareCaptured {
  VmId vm;
  std::uint64_t query_id = 0;
  FirmwareFiles files;
  std::string problem;
  FileSet set = FileSet::firmware;
  bool unfinished = false;  // the domain is busy, so the capture must be repeated

  CLUSTERD_FIELDS(s.vm, s.query_id, s.files, s.problem, s.set, s.unfinished);
};

// Event: a file of the VM has been written since its last capture. For FileSet::snapshots, it also
// comes without an earlier capture, and precedes the event that shows the domain as absent.
struct FirmwareChanged {
  VmId vm;
  FileSet set = FileSet::firmware;

  CLUSTERD_FIELDS(s.vm, s.set);
};

// Event: the keys of this node may have changed. A listing returns them in HostFacts.
struct FirmwareKeysChanged {
  CLUSTERD_FIELDS();
};

// Removes this node's outdated copies of the files of a deleted VM. `files` has no content. The
// newest files stay, like the VM's disks.
struct ForgetFirmware {
  VmId vm;
  FirmwareFiles files;

  CLUSTERD_FIELDS(s.vm, s.files);
};

}  // namespace clusterd
