// The files that clusterd shares with the libvirt hook (R23).
//
// `<state_dir>/protected/UUID` marks a VM as protected, durably and permanently: the hook rejects
// its start without a grant. The grant, `<run_dir>/grants/UUID`, contains the ID of the one
// operation that may start the VM. run_dir is on tmpfs, so no grant survives a reboot and no access
// to a grant blocks.
#pragma once

#include <sys/types.h>

#include <map>
#include <mutex>
#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"

namespace clusterd::libvirt {

// Start grants. The operations of a VM are ordered by their IDs. After revoke(vm, op) has returned,
// no operation up to `op` can obtain a grant, however late its thread runs. Revoking an old
// operation does not remove the grant of a newer one. Thread-safe. Every call can fail with an I/O
// error.
class Grants {
 public:
  explicit Grants(std::string run_dir) : directory_(std::move(run_dir) + "/grants") {}

  // Removes the grants of an earlier daemon. Call it once, before issue().
  [[nodiscard]] Status clear();
  // Fails if `op` has been revoked.
  [[nodiscard]] Status issue(VmId vm, OpId op);
  [[nodiscard]] Status revoke(VmId vm, OpId op);

 private:
  struct Record {
    OpId issued;   // 0.0 if this process has issued none
    OpId revoked;  // covers all earlier operations too
  };
  [[nodiscard]] std::string path_of(VmId vm) const { return directory_ + "/" + vm.str(); }

  std::string directory_;
  std::mutex mutex_;
  std::map<VmId, Record> records_;
};

// The VMs that are protected on this node. Thread-safe.
class Protection {
 public:
  explicit Protection(std::string state_dir) : directory_(std::move(state_dir) + "/protected") {}

  // Reads the set from disk. Ignores file names that are not UUIDs.
  [[nodiscard]] Status load();
  // Adds the VM to the set, and never waits for the disk. The next write() creates its file, even
  // if the VM was already in the set: the file may have been deleted.
  void add(VmId vm);
  // Durably creates the files for all earlier calls of add(), with one sync. After a failure, the
  // next call tries all of them again.
  [[nodiscard]] Status write();
  [[nodiscard]] std::set<VmId> all() const;
  [[nodiscard]] bool contains(VmId vm) const;

 private:
  std::string directory_;
  std::mutex writing_;        // guards unwritten_, and is locked before mutex_
  std::set<VmId> unwritten_;  // taken from added_, and not yet durable
  mutable std::mutex mutex_;  // guards the remaining fields
  std::set<VmId> added_;
  std::set<VmId> vms_;
};

// What libvirt's hook records for the daemon, also while the daemon is down. Each record is an
// empty file in `state_dir`, durable when the call returns. Every call can fail with an I/O error.
class HookRecords {
 public:
  explicit HookRecords(const std::string& state_dir) : users_(state_dir + "/qemu-users") {}

  // `qemu-users/UID`: libvirt has run a QEMU as this user, for example by a domain's DAC label.
  [[nodiscard]] Status add_qemu_user(uid_t user) const;
  [[nodiscard]] Result<std::set<uid_t>> qemu_users() const;

 private:
  std::string users_;
};

enum class SavedBy {
  daemon,  // while the domain runs with a change that is not in the log yet
  hook,    // when the domain stops
};

// Domain XML in `<state_dir>/devices` whose devices the log may lack (R31). Each author has its own
// file, so that the daemon never replaces the newer XML of the hook. Changes are atomic and
// durable. Every call can fail with an I/O error.
class SavedDomains {
 public:
  explicit SavedDomains(const std::string& state_dir) : directory_(state_dir + "/devices") {}

  [[nodiscard]] Status save(VmId vm, SavedBy author, const std::string& xml) const;
  [[nodiscard]] Status remove(VmId vm, SavedBy author) const;
  // Also returns true if that cannot be determined, so that read() reports the error.
  [[nodiscard]] bool has(VmId vm, SavedBy author) const;
  [[nodiscard]] Result<std::string> read(VmId vm, SavedBy author) const;
  [[nodiscard]] Result<std::set<VmId>> all() const;
  [[nodiscard]] std::string path_of(VmId vm, SavedBy author) const;

 private:
  std::string directory_;
};

// A set of VMs that is stored as one empty file for each. Changes are durable when the call
// returns. Every call can fail with an I/O error.
class VmFiles {
 public:
  explicit VmFiles(std::string directory) : directory_(std::move(directory)) {}

  [[nodiscard]] Status add(VmId vm) const;
  [[nodiscard]] Status remove(VmId vm) const;
  [[nodiscard]] Result<std::set<VmId>> all() const;

 private:
  std::string directory_;
};

// `<run_dir>/reverts/UUID` lets libvirt start a new QEMU for the guest that it has just stopped for
// `virsh snapshot-revert`. Only the hook issues such a permit, and it remains while the new QEMU
// runs. The daemon revokes it, and queries the domain again, before it reports an absence (R23). A
// permit therefore exists only while the cluster counts this node as a holder of the VM.
struct RevertPermits : VmFiles {
  explicit RevertPermits(const std::string& run_dir) : VmFiles(run_dir + "/reverts") {}
};

// `<run_dir>/shutdowns/UUID`: the VM's last run on this host ended because the guest powered itself
// off. libvirt reports that only in an event, which a daemon that is down misses. No record
// survives a reboot, so a guest that was shut down together with its host starts again.
struct GuestShutdowns : VmFiles {
  explicit GuestShutdowns(const std::string& run_dir) : VmFiles(run_dir + "/shutdowns") {}
};

enum class DepartureKind {
  migration,     // `<state_dir>/departed/UUID`: by a program other than clusterd
  save,          // `<state_dir>/saved/UUID`
  managed_save,  // `<run_dir>/saved/UUID`
};

// The VMs whose last run on this host has ended in a way that lets them continue elsewhere (R30).
// The hook writes these records, also while the daemon is down. Every call can fail with an I/O
// error.
//
// A managed save can only resume on this host, where the hook rejects it. Its record does not
// survive a reboot, so a guest that libvirt-guests has saved at the host's shutdown starts again.
class DepartureRecords {
 public:
  DepartureRecords(const std::string& state_dir, const std::string& run_dir)
      : files_{{DepartureKind::migration, VmFiles(state_dir + "/departed")},
               {DepartureKind::save, VmFiles(state_dir + "/saved")},
               {DepartureKind::managed_save, VmFiles(run_dir + "/saved")}} {}

  [[nodiscard]] Status add(VmId vm, DepartureKind kind) const { return files_.at(kind).add(vm); }
  [[nodiscard]] Status remove(VmId vm) const;
  [[nodiscard]] Result<std::map<VmId, DepartureKind>> all() const;

 private:
  std::map<DepartureKind, VmFiles> files_;
};

// `<run_dir>/resumes/UUID` lets libvirt start a VM that was saved on this host. Only the daemon
// issues such a permit, while the VM is held (R30).
struct ResumePermits : VmFiles {
  explicit ResumePermits(const std::string& run_dir) : VmFiles(run_dir + "/resumes") {}

  // Removes all permits.
  [[nodiscard]] Status clear() const;
};

// A fact about this host's libvirt, which holds while a file in `<run_dir>/hook` exists.
class HookFlag {
 public:
  // The hook has not recognized a status file of libvirt.
  [[nodiscard]] static HookFlag unknown_status(const std::string& run_dir) {
    return {run_dir, "unknown-status"};
  }
  // The daemon has found a libvirt for which activates_disks_early() holds.
  [[nodiscard]] static HookFlag early_activation(const std::string& run_dir) {
    return {run_dir, "early-activation"};
  }
  // The daemon has found a QEMU for which aborts_with_io_threads() holds.
  [[nodiscard]] static HookFlag no_io_threads(const std::string& run_dir) {
    return {run_dir, "no-io-threads"};
  }

  // These two fail on an I/O error.
  [[nodiscard]] Status set() const;
  [[nodiscard]] Status clear() const;
  [[nodiscard]] bool is_set() const;
  [[nodiscard]] std::string path() const { return directory_ + "/" + name_; }

 private:
  HookFlag(const std::string& run_dir, const char* name)
      : directory_(run_dir + "/hook"), name_(name) {}

  std::string directory_;
  std::string name_;
};

}  // namespace clusterd::libvirt
