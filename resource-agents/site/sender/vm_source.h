// VmSource: the disks and the firmware files of a VM that this node replicates. Every call blocks.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/data/replication.h"
#include "clusterd/os/descriptor.h"
#include "resource-agents/block/capture/guest_pause.h"
#include "resource-agents/site/delta/pack_request.h"

namespace clusterd::site {

// A bitmap is given by the point in its name; see disk_bitmap_name().
struct SourceState {
  DiskSizes sizes;
  std::map<std::string, std::set<std::string>> bitmaps;  // the usable ones of each disk in `sizes`
  std::set<std::string> unchanged_since;                 // the bitmaps that are empty on every disk
  // Changes with all that no bitmap covers: the domain, the firmware files, and the images of a
  // stopped VM.
  std::string stamp;
  bool stamp_covers_disks = false;  // the VM is stopped, and all its images are regular files
  PointDisks layout{};              // as in DeltaManifest
  std::string domain{};             // as in PutPart
};

struct ReadOrder {
  PackRequest pack;        // `bitmap` has a point, and the descriptors and exports are missing
  std::string new_bitmap;  // if set, an active VM gets this bitmap before the instant
  std::set<std::string> kept_bitmaps;  // the others are removed when there is a new one
  bool with_firmware = false;
  std::optional<block::PauseWindow> window{};  // an active guest is paused across it, if possible
};

// The parts that one capture has given. Their file has no name, so it cannot outlive the daemon.
class Spool {
 public:
  explicit Spool(Descriptor file) : file_(std::move(file)) {}

  // Returns the next part, or nullopt at the end. Fails if the file cannot be read.
  [[nodiscard]] Result<std::optional<SpooledPart>> next();

  PackedFirmware firmware;
  block::PauseOutcome pause;  // for ReadOrder::window

 private:
  Descriptor file_;
  std::uint64_t offset_ = 0;
};

class VmSource {
 public:
  virtual ~VmSource() = default;

  // An active VM changes between two reads, and only it can get a bitmap.
  [[nodiscard]] virtual bool active() const = 0;
  // Is cheap, and changes nothing. Fails if a disk cannot be replicated.
  [[nodiscard]] virtual Result<SourceState> inspect() = 0;
  // Reads the disks at one instant. No capture is open when this returns. Fails if the disks or
  // their bitmaps are no longer those of the order. Precondition: inspect() has succeeded.
  [[nodiscard]] virtual Result<Spool> read(const ReadOrder& order) = 0;
};

}  // namespace clusterd::site
