// FirmwareStore moves UEFI variables and TPM state between libvirt's files and the encrypted form
// that the cluster replicates (R32). It does not call libvirt. Thread-safe. Every call can block on
// the storage of the files.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/os/safe_file.h"
#include "resource-agents/libvirt/firmware/firmware_copy.h"
#include "resource-agents/libvirt/firmware/firmware_keys.h"

namespace clusterd::libvirt {

struct FirmwareOptions {
  std::string key_file = "/etc/corosync/authkey";
  // libvirt has these two paths compiled in.
  std::string nvram_dir = "/var/lib/libvirt/qemu/nvram";
  std::string swtpm_dir = "/var/lib/libvirt/swtpm";
  // Returns the copies that clusterd-heartbeat has made of a file. Any thread may call it.
  std::function<firmware::FoundCopies(VmId, FirmwareLocation)> find_copies{};
};

class FirmwareStore {
 public:
  using Log = std::function<void(const std::string&)>;

  FirmwareStore(FirmwareOptions options, const std::string& state_dir, Log log)
      : options_(std::move(options)),
        state_dir_(state_dir),
        directory_(state_dir + "/firmware"),
        log_(std::move(log)) {}

  // Returns the files that libvirt uses for the domain `xml` with this UUID and name. Variables on
  // a network disk or a block device are omitted, because they are on shared storage.
  [[nodiscard]] FirmwarePaths paths(VmId vm, const std::string& name, const std::string& xml) const;

  // Returns whether `path` has the UEFI variables of another VM. libvirt names that file after the
  // domain, so a deleted VM leaves it to the next one of its name.
  [[nodiscard]] Result<bool> is_foreign(VmId vm, const std::string& path) const;

  // Moves such a file to the saved files of its VM. Precondition: `vm` is not active on this node.
  [[nodiscard]] Status evict_foreign(VmId vm, const std::string& path);

  // Reads and encrypts request.paths. A file that cannot be encrypted is returned without content.
  // clusterd-heartbeat copies the later changes of these files, until forget().
  [[nodiscard]] FirmwareCaptured capture(const CaptureFirmware& request);

  // Returns the content of the captured `file`, or that of a later copy of it. Logs a copy that is
  // unavailable. Fails if `file` is needed and cannot be decrypted.
  [[nodiscard]] Result<std::string> open_newest(VmId vm, FirmwareKind kind,
                                                const FirmwareFile& file);

  // Returns the contents of those of `files` that the domain `xml` uses, as they were captured.
  // Fails if one cannot be decrypted.
  [[nodiscard]] Result<std::map<FirmwareKind, std::string>> open_exactly(
      VmId vm, const std::string& name, const std::string& xml, const FirmwareFiles& files);

  // Makes the files of the domain `xml` at least as new as `files`. A local file stays only if it
  // is the very file that was captured last; any other is saved and replaced. Fails if that is
  // impossible. Precondition: the domain is not active on this node.
  [[nodiscard]] Status restore(VmId vm, const std::string& name, const std::string& xml,
                               const FirmwareFiles& files);

  // Returns `xml` with the path and the format of the UEFI variables that restore() or a backup has
  // left on this node. libvirt might otherwise select another format, and create new variables.
  // Changes no explicit path. Fails if the file is unreadable or does not have that format.
  [[nodiscard]] Result<std::string> select_variables(const std::string& name,
                                                     const std::string& xml,
                                                     const FirmwareFiles& files) const;

  // Fails if the VM would not start with the UEFI variables `bytes` after they are written to the
  // file that paths() names. `files` is the VM's last capture. Accesses no file.
  [[nodiscard]] Status check_new_variables(const std::string& name, const std::string& xml,
                                           const FirmwareFiles& files,
                                           const std::string& bytes) const;

  // Saves the local files that an incoming migration is about to overwrite.
  [[nodiscard]] Status save_displaced(VmId vm, const FirmwareFiles& files);

  // Removes the saved files of a VM, and the local files that are outdated copies of `files`.
  [[nodiscard]] Status forget(VmId vm, const FirmwareFiles& files);

  // Returns the keys of this node, and remembers a new one. Fails on an I/O error.
  [[nodiscard]] Result<firmware::KeyRing> keys();
  [[nodiscard]] std::string key_directory() const { return firmware::key_directory(state_dir_); }
  [[nodiscard]] const std::string& key_file() const { return options_.key_file; }

 private:
  [[nodiscard]] Status capture_file(const CaptureFirmware& request, FirmwareKind kind,
                                    FirmwareFiles& files);
  [[nodiscard]] Status follow(VmId vm, const FirmwareFiles& files);
  [[nodiscard]] std::string saved_tpm_path(VmId vm, const std::string& path) const;
  [[nodiscard]] Status restore_file(VmId vm, FirmwareKind kind, const std::string& path,
                                    const std::string& nvram_template, const FirmwareFile& file);
  [[nodiscard]] Status follow_rename(VmId vm, const std::string& path, const FirmwareFile& file);
  [[nodiscard]] bool is_named_after_domain(const std::string& path) const;
  [[nodiscard]] Status save(VmId vm, FirmwareKind kind, const std::string& path,
                            const FileContent& content);
  [[nodiscard]] std::string saved_directory(VmId vm) const;
  [[nodiscard]] std::string tpm_directory(VmId vm) const;

  const FirmwareOptions options_;
  const std::string state_dir_;
  const std::string directory_;
  const Log log_;
};

}  // namespace clusterd::libvirt
