// KeyRing encrypts firmware state with a key that is derived from Corosync's authentication key,
// which all nodes already share (R32). It keeps each derived key in a file, so that it can still
// decrypt after the Corosync key has been replaced.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/firmware.h"

namespace clusterd::libvirt::firmware {

class KeyRing {
 public:
  // Reads the keys in `directory`, and adds those that `key_file` and `key_file`.next give. A
  // missing file is not an error. Fails on an I/O error. Any thread may call it.
  [[nodiscard]] static Result<KeyRing> load(const std::string& key_file,
                                            const std::string& directory);

  [[nodiscard]] std::set<FirmwareKeyId> ids() const;

  // Compresses and encrypts `bytes` into file.key and file.content. The result is deterministic,
  // and valid only for this VM and kind. Fails without a current key, or if the result exceeds
  // kFirmwareFileLimit.
  [[nodiscard]] Status seal(VmId vm, FirmwareKind kind, std::string_view bytes,
                            FirmwareFile& file) const;
  // Reverses seal(). Fails if the key is unknown or the content is not authentic.
  [[nodiscard]] Result<std::string> open(VmId vm, FirmwareKind kind,
                                         const FirmwareFile& file) const;
  // The same for other secrets. `owner` names what the content is valid for.
  [[nodiscard]] Status seal(std::string_view owner, std::string_view bytes,
                            FirmwareFile& file) const;
  [[nodiscard]] Result<std::string> open(std::string_view owner, const FirmwareFile& file) const;

  friend bool operator==(const KeyRing&, const KeyRing&) = default;

 private:
  std::string key_file_;
  std::string directory_;
  std::map<FirmwareKeyId, std::string> keys_;
  std::optional<FirmwareKeyId> current_;
};

}  // namespace clusterd::libvirt::firmware
