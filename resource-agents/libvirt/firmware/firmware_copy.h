// Copies of firmware files that leave a node without the daemon and the log (R32). The daemon lists
// the files that it has captured, and clusterd-heartbeat copies their later versions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"
#include "resource-agents/libvirt/firmware/firmware_keys.h"

namespace clusterd::libvirt::firmware {

// One version of a file. The encryption authenticates all members, and the kind of the file.
// Storages and other nodes keep this encoding, so it must not change.
struct Copy {
  VmId vm;
  FirmwareLocation location;
  std::int64_t modified = 0;  // see FirmwareFile
  FirmwareKeyId key;
  Ciphertext content;

  CLUSTERD_FIELDS(s.vm, s.location, s.modified, s.key, s.content);
  friend bool operator==(const Copy&, const Copy&) = default;
};

struct FoundCopies {
  std::vector<Copy> copies;  // not yet authenticated
  std::string problem;       // why a place could not be read; empty if all were
};

struct FollowedFile {
  FirmwareKind kind = FirmwareKind::uefi;
  std::string path;
  std::string saved_path;  // where the hook keeps a file that libvirt deletes; may be empty
  FirmwareLocation location;
  std::int64_t captured = 0;  // the modification time at the daemon's last capture

  CLUSTERD_FIELDS(s.kind, s.path, s.saved_path, s.location, s.captured);
};

// The content of the file in followed_directory() that is named after a VM's UUID.
struct FollowedVm {
  std::string key_file;
  std::vector<FollowedFile> files;

  CLUSTERD_FIELDS(s.key_file, s.files);
};

// `state_dir` is the daemon's.
[[nodiscard]] std::string key_directory(const std::string& state_dir);
[[nodiscard]] std::string followed_directory(const std::string& state_dir);
// Returns the directory with the copies of a VM's files that other nodes have sent.
[[nodiscard]] std::string received_directory(const std::string& state_dir, VmId vm);

// Reads and encrypts the file, and changes nothing. Returns nullopt if it is missing, or if another
// file has taken its path. Fails if it is unreadable or too large, or if there is no key.
[[nodiscard]] Result<std::optional<Copy>> make_copy(const KeyRing& keys, VmId vm,
                                                    const FollowedFile& file);

// Returns the content of the newest copy that is a later version of the very file `logged`,
// or nullopt if there is none. Adds a later copy that cannot be decrypted to `found.problem`.
[[nodiscard]] std::optional<std::string> open_later_copy(const KeyRing& keys, VmId vm,
                                                         FirmwareKind kind,
                                                         const FirmwareFile& logged,
                                                         FoundCopies& found);

}  // namespace clusterd::libvirt::firmware
