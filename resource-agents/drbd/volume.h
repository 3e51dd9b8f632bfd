// The storage of the local copy of a mirror: two logical volumes, or the devices of an adopted
// resource. The metadata has its own volume, so that it does not move when the data grows.
// The last block of each logical volume is reserved for a VolumeStamp.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/mirror.h"
#include "resource-agents/drbd/mirror_files.h"

namespace clusterd::drbd {

struct BackingDevices {
  std::string data;
  std::string metadata;

  [[nodiscard]] bool is_internal() const { return data == metadata; }
};

// Returns the names of the mirrors that have a logical volume in any volume group of this host.
// Fails if LVM does.
[[nodiscard]] Result<std::set<std::string>> mirrors_with_volumes();

// Returns the logical sector size in bytes of the disks of a volume group. Returns 0 if they differ
// in it, or if LVM does not list them.
[[nodiscard]] std::uint32_t sector_size_of_group(const std::string& group);

// Returns the paths of a copy's devices on its node, whether or not they exist.
[[nodiscard]] BackingDevices backing_devices(const std::string& mirror, const MirrorEnd& end);

// Every operation blocks, and can be repeated after a crash at any point.
class CopyVolume {
 public:
  CopyVolume(MirrorFiles files, const MirrorSetup& setup);

  [[nodiscard]] const BackingDevices& devices() const { return devices_; }

  // Activates the logical volumes if needed, and checks for metadata. Fails instead of returning
  // `unknown`. The copy must not be attached.
  [[nodiscard]] Result<MirrorVolume> examine() const;
  // Reads the device UUID, also of an attached copy. Fails if there is no readable metadata.
  [[nodiscard]] Result<VolumeId> identify() const;
  // Returns the bytes of data that the devices can hold, which is also the offset of the data
  // volume's stamp. It does not read them.
  [[nodiscard]] Result<std::uint64_t> capacity() const;
  // Returns the logical sector size of the data volume in bytes, or 0 if it is missing. It does not
  // open the device.
  [[nodiscard]] std::uint32_t sector_size() const;
  // Returns the bytes that the DRBD device has or last had, or 0 if it has never had a size. Fails
  // if the metadata device is unreadable.
  [[nodiscard]] Result<std::uint64_t> used_size() const;

  // Returns the offset of a block of the metadata device that DRBD does not use, or nullopt if
  // there is none or the copy is adopted. It does not read the devices.
  [[nodiscard]] Result<std::optional<std::uint64_t>> spare_block() const;
  // Returns whether LVM will roll a volume back to a snapshot when examine() activates it.
  [[nodiscard]] Result<bool> awaits_merge() const;

  // Gives the copy a new device UUID. It must not be attached.
  [[nodiscard]] Status change_identity() const;
  // Creates whatever is missing. `zeroed` fails on an existing device without metadata, which may
  // hold data.
  [[nodiscard]] Status create(std::uint64_t size, bool zeroed) const;
  // Works for about a second on adding zeroed space. Call it until capacity() reaches `size`.
  // It erases the stamp of the data volume.
  [[nodiscard]] Status extend(std::uint64_t size);
  // Frees the space of an unfinished creation or extension.
  [[nodiscard]] Status abandon_draft();
  // Removes the logical volumes with their data. Does nothing to an adopted copy. Fails if one of
  // them is in use.
  [[nodiscard]] Status discard() const;
  // Erases the metadata. Fails if the device is in use.
  [[nodiscard]] Status wipe() const;
  // Applies the activity log to the bitmap, which DRBD requires before each attachment. With
  // `for_rebuild`, DRBD then marks every block as out of sync.
  [[nodiscard]] Status prepare_attach(bool for_rebuild) const;

 private:
  struct Extension {
    std::uint64_t size = 0;    // of the whole volume
    std::uint64_t zeroed = 0;  // bytes of the draft
  };

  [[nodiscard]] Result<std::set<std::string>> list_volumes() const;
  [[nodiscard]] Status change_volumes(std::vector<std::string> command) const;
  [[nodiscard]] Status add_volume(const std::string& path, std::uint64_t size) const;
  [[nodiscard]] Status create_data(std::uint64_t size, bool zeroed) const;
  [[nodiscard]] Status create_metadata(std::uint64_t size) const;
  [[nodiscard]] Status write_metadata() const;
  [[nodiscard]] Status write_device_uuid() const;
  [[nodiscard]] Status erase_data_stamp() const;
  [[nodiscard]] Status append_draft(std::uint64_t size) const;
  [[nodiscard]] Status run_drbdmeta(const std::vector<std::string>& command) const;

  MirrorFiles files_;
  std::uint32_t minor_;
  std::string group_;  // empty for an adopted copy
  BackingDevices devices_;
  std::string draft_;  // a logical volume that is being zeroed, and never holds data
  std::optional<Extension> extension_;
};

}  // namespace clusterd::drbd
