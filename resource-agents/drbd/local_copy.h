// LocalCopy inspects and operates this node's side of one DRBD resource. Every call can block.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/mirror.h"
#include "resource-agents/drbd/disk_probe.h"
#include "resource-agents/drbd/mirror_files.h"
#include "resource-agents/drbd/netlink.h"
#include "resource-agents/drbd/volume.h"
#include "resource-agents/drbd/volume_stamp.h"

namespace clusterd::drbd {

// The MirrorFacts that /proc/drbd lacks.
struct Inspection {
  MirrorSetup setup{};     // to which the rest refers
  bool is_usable = false;  // the module is loaded, and the minor is free or is this mirror's
  bool configured = false;
  bool two_primaries = false;
  MirrorVolume volume = MirrorVolume::unknown;
  std::optional<VolumeId> volume_id{};
  std::uint64_t capacity = 0;
  std::string problem{};
  bool hung = false;
  std::optional<Duration> stamp_age{};
  std::uint64_t reads = 0;
  std::uint32_t sector_size = 0;

  friend bool operator==(const Inspection&, const Inspection&) = default;
};

class LocalCopy {
 public:
  // See DrbdOptions for `key_file` and `stamps`.
  LocalCopy(MirrorFiles files, std::string key_file, const std::string& stamps)
      : files_(std::move(files)),
        key_file_(std::move(key_file)),
        metadata_stamp_(stamps + "/" + files_.mirror + ".stamp"),
        data_stamp_(stamps + "/" + files_.mirror + ".data-stamp") {}

  // Must precede every other call, except the action `remove`.
  void use(const MirrorSetup& setup);

  // Loads the module if needed. A failure is reported in Inspection::problem.
  [[nodiscard]] Inspection inspect();

  // Succeeds if the result of the action holds already. Never changes another resource, and
  // attaches no other volume than `expected`.
  [[nodiscard]] Status perform(MirrorAction action, std::optional<VolumeId> expected = {});

  // Checks that DRBD can call its fence-peer handler, and makes it do so again if writes have long
  // been held despite the permit. Restores the filter of the port, detaches a disk that has
  // failed while it was idle, stamps the attached volumes, and follows a growth that the
  // copy has missed. Call this periodically, between actions.
  [[nodiscard]] Status supervise();

 private:
  using Clock = std::chrono::steady_clock;
  struct Device {
    Attributes settings{};  // empty while the resource is down
    MirrorFacts state{};
  };

  // The two volumes may be on different disks.
  struct Probes {
    explicit Probes(std::chrono::seconds first_timeout)
        : data(first_timeout), metadata(first_timeout) {}
    DiskProbe data;
    DiskProbe metadata;

    [[nodiscard]] const Status& status() const {
      return metadata.status() ? data.status() : metadata.status();
    }
    [[nodiscard]] bool is_readable() const { return data.is_readable() && metadata.is_readable(); }
  };

  [[nodiscard]] Status examine_volume(bool is_attached);
  [[nodiscard]] Result<MirrorVolume> examine_detached();
  [[nodiscard]] Result<VolumeId> identify_detached();
  [[nodiscard]] Result<StampCheck> check_stamps(VolumeId id) const;
  [[nodiscard]] Status stamp_volumes();
  [[nodiscard]] Status follow_peer_size();
  [[nodiscard]] Result<std::uint64_t> initial_limit() const;
  [[nodiscard]] Status probe_disk();
  [[nodiscard]] Status revive_handler();
  [[nodiscard]] Status load_module();
  [[nodiscard]] Result<Device> read_device() const;
  [[nodiscard]] Status check_backing(const Attributes& settings) const;
  [[nodiscard]] bool is_configured(const Attributes& settings) const;
  [[nodiscard]] Status configure(const Attributes& settings) const;
  [[nodiscard]] Status attach(bool for_rebuild, std::optional<VolumeId> expected);
  [[nodiscard]] Status connect(Attributes overrides) const;
  [[nodiscard]] Status promote(const MirrorFacts& state, bool force) const;
  [[nodiscard]] Status resize() const;
  [[nodiscard]] Status stop_verification(const MirrorFacts& state);
  [[nodiscard]] Status take_down() const;
  [[nodiscard]] Status remove();

  const MirrorFiles files_;
  const std::string key_file_;
  VolumeStamp metadata_stamp_;
  VolumeStamp data_stamp_;
  MirrorSetup setup_;
  std::optional<CopyVolume> volume_;
  // These results need a program or a read of the disk, so they are kept for a while.
  Result<MirrorVolume> examined_ = MirrorVolume::unknown;
  std::uint32_t group_sector_size_ = 0;  // determined while the volume is absent
  std::optional<VolumeId> volume_id_;
  std::optional<Duration> stamp_age_;  // determined with `volume_id_`
  bool was_in_service_ = false;        // connected or primary since the disk was attached
  Clock::time_point examine_at_;
  Status loaded_ = ok_status();
  Clock::time_point load_at_;
  Status handlers_ = ok_status();
  Clock::time_point check_handlers_at_;
  std::optional<Probes> probe_;  // of the attached disk
  std::optional<Clock::time_point> held_since_;
  bool is_stopping_ = false;  // the running verification will end early
};

}  // namespace clusterd::drbd
