// GuestFilesystem: read access to one file system on the disks of a restore point.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/backup/files/parser_process.h"
#include "clusterd/base/result.h"

namespace clusterd::files {

// Every member comes from the guest, and is untrusted.
struct GuestFile {
  enum class Kind : std::uint8_t { file, directory, link, other };

  std::string name;
  Kind kind = Kind::directory;
  std::uint64_t size = 0;
  std::uint32_t mode = 0755;  // the permission bits
  std::int64_t modified = 0;  // seconds since 1970
  std::string link_target;
  std::string handle;  // identifies the file to its GuestFilesystem; empty for the root
};

class GuestFilesystem {
 public:
  virtual ~GuestFilesystem() = default;

  // Returns the entries of a directory, without "." and "..".
  [[nodiscard]] virtual Result<std::vector<GuestFile>> list(const GuestFile& directory) = 0;
  // Passes on the content of a regular file. After a failure, the data may end with a message.
  [[nodiscard]] virtual Status read(const GuestFile& file, const ByteSink& sink) = 0;

  std::string name;  // a disk, a partition or a logical volume: vda, vda1 or GROUP/VOLUME
  std::string type;  // as blkid calls it
};
using GuestFilesystems = std::vector<std::unique_ptr<GuestFilesystem>>;

// Maps the target of each disk to the path through which a parser reads it.
using DiskPaths = std::map<std::string, std::string>;

struct FoundVolumes {
  GuestFilesystems readable;
  std::map<std::string, std::string> others;  // the type by name, of volumes that may contain files
};

// Examines the disks, which are image files, and their partitions. The Sleuth Kit reads ext2, ext3,
// ext4, NTFS and FAT within milliseconds, but does not replay their journals.
[[nodiscard]] Result<FoundVolumes> open_with_sleuthkit(const ParserOptions& options,
                                                       const DiskPaths& images);

// Boots the libguestfs appliance with the disks, which are NBD sockets, and returns all file
// systems that it finds. This takes seconds, and needs 1 GiB of memory.
[[nodiscard]] Result<GuestFilesystems> open_with_guestfish(const ParserOptions& options,
                                                           const DiskPaths& sockets);

// Returns the file at `path`, or nullopt if there is none. Symbolic links are not followed. On NTFS
// and FAT, a backslash also separates names, and the case of ASCII letters is ignored.
[[nodiscard]] Result<std::optional<GuestFile>> find_file(GuestFilesystem& filesystem,
                                                         std::string_view path);

// Returns the parts of `text` between the separators, except for empty ones.
[[nodiscard]] std::vector<std::string> split_at(std::string_view text, std::string_view separators);

}  // namespace clusterd::files
