// ScratchFile: the qcow2 file into which QEMU copies a block of a captured disk before the guest
// overwrites it. The capture loses the block if this file cannot grow, so the file always has
// allocated space beyond its end, which no other program can take.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"
#include "resource-agents/block/image/storage_user.h"

namespace clusterd::block {

// Creates an empty qcow2 image with the mode 0600. It is encrypted unless the result of
// temporary_passphrase() is empty. Fails if the file exists.
[[nodiscard]] Result<Descriptor> create_qcow2(const std::string& path, std::uint64_t size,
                                              const std::string& passphrase = "");

class ScratchFile {
 public:
  // Creates the file for a disk of `size` bytes, and allocates `reserve` bytes beyond its end, or
  // as many as the whole disk needs if those are fewer. Fails as renew() does. `passphrase` is
  // as for create_qcow2().
  [[nodiscard]] static Result<ScratchFile> create(const std::string& path, std::uint64_t size,
                                                  std::uint64_t reserve,
                                                  const std::string& passphrase = "");

  // Replaces the part of the reserve that QEMU has used. Fails if that would leave less free space
  // to other programs than the reserve itself. The caller must then end the capture, for which at
  // least three quarters of the reserve remain, less what the guest wrote since the previous call.
  [[nodiscard]] Status renew();
  // Fails if the kernel could not write a part of the file to its disk, as on a full thin volume.
  // QEMU may then have read that part as zeros. Starts no write, and reports each failure once.
  [[nodiscard]] Status check_writeback() const;
  [[nodiscard]] const std::string& path() const { return path_; }
  [[nodiscard]] int descriptor() const { return file_.get(); }

 private:
  ScratchFile(std::string path, Descriptor file) : path_(std::move(path)), file_(std::move(file)) {}

  std::string path_;
  Descriptor file_;
  Descriptor observer_;  // opened separately, because QEMU's flush consumes the errors of `file_`
  std::uint64_t largest_ = 0;  // the file's size after the guest has overwritten the whole disk
  std::uint64_t reserve_ = 0;
  std::uint64_t allocated_ = 0;
};

}  // namespace clusterd::block
