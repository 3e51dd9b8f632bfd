// The metadata of a VM's snapshots and checkpoints on this host (R32). libvirt keeps it
// in files, which it deletes when a transient domain stops. Nothing here calls libvirt, so the hook
// can use it.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"

namespace clusterd::libvirt {

// XML documents for libvirt's API, by the name of their snapshot or checkpoint.
using NamedXml = std::map<std::string, std::string>;

struct SnapshotMetadata {
  NamedXml snapshots;
  NamedXml checkpoints;
  std::string current;        // the name of the current snapshot; empty if there is none
  std::uint64_t lineage = 0;  // of the disks; set only in the replicated form

  [[nodiscard]] bool empty() const { return snapshots.empty() && checkpoints.empty(); }
  // Adds the entries of `older` whose names are missing. Its current snapshot becomes the current
  // one, unless that is a snapshot which `older` lacks.
  void add(const SnapshotMetadata& older);

  // Returns one XML document. Equal metadata gives equal text.
  [[nodiscard]] std::string str() const;
  // Reverses str(). Fails if `text` is not XML.
  [[nodiscard]] static Result<SnapshotMetadata> parse(const std::string& text);
};

// Returns the names of `entries`, each after that of its parent.
[[nodiscard]] std::vector<std::string> parents_first(const NamedXml& entries);

// What this host knows about the current or last run of a VM, apart from libvirt's files. Each
// record is the file `<run_dir>/snapshots/UUID.NAME`, which only root can read.
enum class SnapshotRecord {
  received,  // has no entries, and shows that the run has taken over the replicated metadata
  pending,   // the entries that have yet to be defined in libvirt
  last,      // libvirt's entries when the domain stopped
};

// Every call can fail with an I/O error. `name` is that of the domain in libvirt.
class SnapshotFiles {
 public:
  explicit SnapshotFiles(const std::string& run_dir,
                         const std::string& libvirt_dir = "/var/lib/libvirt/qemu")
      : records_(run_dir + "/snapshots"),
        roots_{libvirt_dir + "/snapshot", libvirt_dir + "/checkpoint"} {}

  // Returns the directories in which libvirt has a subdirectory for each domain.
  [[nodiscard]] const std::array<std::string, 2>& roots() const { return roots_; }
  // Reads libvirt's files. Also fails if one is damaged, or belongs to another user.
  [[nodiscard]] Result<SnapshotMetadata> read_defined(const std::string& name) const;

  [[nodiscard]] bool has(VmId vm, SnapshotRecord record) const;
  // A missing record has no entries.
  [[nodiscard]] Result<SnapshotMetadata> read(VmId vm, SnapshotRecord record) const;
  [[nodiscard]] Status write(VmId vm, SnapshotRecord record, const SnapshotMetadata& content) const;

  // Removes the records of the previous run, and the files that libvirt has left after a crash of
  // the host. libvirt would load those when it restarts. Call this before QEMU starts.
  [[nodiscard]] Status begin_run(VmId vm, const std::string& name) const;
  // Writes the `last` record, unless the run has had no metadata. Call this when QEMU has ended.
  [[nodiscard]] Status end_run(VmId vm, const std::string& name) const;

 private:
  [[nodiscard]] std::string path_of(VmId vm, SnapshotRecord record) const;
  [[nodiscard]] Result<std::vector<std::string>> defined_files(const std::string& name) const;

  std::string records_;
  std::array<std::string, 2> roots_;
};

}  // namespace clusterd::libvirt
