// SnapshotStore moves the metadata of snapshots and checkpoints between libvirt and the encrypted
// form that the cluster replicates (R32). Thread-safe.
//
// The metadata of a VM is what libvirt has, plus the `pending` record, plus the replicated metadata
// until the run has received it. An entry is added to one of these before it leaves another, so the
// daemon can crash at any time.
#pragma once

#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>

#include "clusterd/os/directory_watcher.h"
#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/libvirt/connection/shared_state.h"
#include "resource-agents/libvirt/files/snapshot_files.h"
#include "resource-agents/libvirt/stores/firmware_store.h"

namespace clusterd::libvirt {

class SnapshotStore {
 public:
  // Posts FirmwareChanged when libvirt's files for an active domain change, and once for those that
  // exist. `keys` and `outbox` must outlive this object.
  SnapshotStore(const std::string& run_dir, FirmwareStore& keys, Outbox& outbox,
                FirmwareStore::Log log);

  // Returns the encrypted metadata, or no file if the replicated one must stay. For a running
  // guest, it first defines the entries that libvirt lacks, and deletes the checkpoints whose
  // bitmaps are broken. Without request.active, it reads only records, and cannot block.
  [[nodiscard]] FirmwareCaptured capture(Session& session, const CaptureFirmware& request,
                                         Clock::time_point deadline);

  // Posts FirmwareChanged if the VM has metadata that libvirt's files do not show. Call this before
  // posting that its domain is absent.
  void announce(VmId vm);

  // Returns migrate(), which runs while libvirt has no snapshots of the domain, because it would
  // reject the migration. If the guest stays, the next capture defines them again. Fails without
  // that call if they cannot be moved aside.
  [[nodiscard]] Status without_snapshots(Session& session, virDomainPtr domain,
                                         const std::function<Status()>& migrate);

 private:
  struct Guest {
    std::timed_mutex changing;  // guards the other members, and changes to libvirt's entries
    unsigned domain_id = 0;
    std::set<Digest> intact;  // the checkpoints that were checked in that QEMU process
  };

  [[nodiscard]] Guest& guest_of(VmId vm);
  [[nodiscard]] std::optional<SnapshotMetadata> find_leaving(VmId vm);
  [[nodiscard]] Result<SnapshotMetadata> open_logged(const CaptureFirmware& request);
  [[nodiscard]] Status seal(const CaptureFirmware& request, const Result<SnapshotMetadata>& defined,
                            FirmwareFiles& sealed);
  [[nodiscard]] Status capture_active(Session& session, const CaptureFirmware& request,
                                      FirmwareCaptured& captured);
  [[nodiscard]] Status receive(Session& session, virDomainPtr domain,
                               const CaptureFirmware& request);
  [[nodiscard]] Status define_pending(Session& session, virDomainPtr domain);
  [[nodiscard]] Status delete_broken_checkpoints(Session& session, virDomainPtr domain);
  [[nodiscard]] Status remove_bitmaps(Session& session, virDomainPtr domain,
                                      const std::string& xml);
  [[nodiscard]] Status move_aside(Session& session, virDomainPtr domain);
  void on_change(const std::string& directory);

  const SnapshotFiles files_;
  FirmwareStore& keys_;
  Outbox& outbox_;
  const FirmwareStore::Log log_;
  std::mutex mutex_;  // guards the map
  std::map<VmId, Guest> guests_;
  std::map<std::string, std::set<std::string>> watched_;  // by root; for the watcher's thread
  DirectoryWatcher watcher_;  // last, because its thread uses the other members
  // libvirt's entries of the domains that are migrating. A migration can be reported before the
  // hook has saved them (operations/departures.h). Guarded by mutex_.
  std::map<VmId, SnapshotMetadata> leaving_;
};

}  // namespace clusterd::libvirt
