// VmSource: the disks and the firmware files of a VM that this node replicates. Every call blocks.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/data/replication.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/site/delta/pack_request.h"
#include "resource-agents/block/capture/guest_pause.h"

namespace clusterd::site {

inline constexpr std::size_t kPartsInFlight = 3;  // of one VM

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
  // ImageStamps::digest of the images as they are, or as they were before an active VM started.
  std::string images{};
  std::set<std::string> unstamped{};  // the qcow2 disks of a stopped VM that `images` lacks
};

// Reports to another thread whether the data that a read has packed so far is correct.
class ReadCheck {
 public:
  // While this exists, verify() calls `check`. The destructor calls it for the last time.
  class Scope {
   public:
    Scope(ReadCheck& owner, std::function<Status()> check);
    Scope(const Scope&) = delete;
    Scope& operator=(const Scope&) = delete;
    ~Scope();

   private:
    ReadCheck& owner_;
  };

  // Fails if the check fails now, or has ever failed.
  [[nodiscard]] Status verify();

 private:
  std::mutex mutex_;  // guards the other members
  std::function<Status()> check_;
  Status result_ = ok_status();
};

struct ReadOrder {
  PackRequest pack;        // `bitmap` has a point, and the descriptors and exports are missing
  std::string new_bitmap;  // if set, an active VM gets this bitmap before the instant
  std::set<std::string> kept_bitmaps;  // the others are removed when there is a new one
  bool with_firmware = false;
  std::optional<block::PauseWindow> window{};  // an active guest is paused across it, if possible
  // Receives the empty file that gets the SpooledParts, and its key if the VM has an encrypted
  // disk. The file has no name once the read has ended.
  std::function<void(Descriptor, std::optional<DataKey>)> on_file{};
  std::shared_ptr<ReadCheck> check = std::make_shared<ReadCheck>();
};

struct ReadOutcome {
  PackedFirmware firmware;
  block::PauseOutcome pause{};  // for ReadOrder::window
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
  [[nodiscard]] virtual Result<ReadOutcome> read(const ReadOrder& order) = 0;
};

// Runs VmSource::read() on a thread of its own, and gives the parts while further ones are packed.
// The read never waits for the caller, so a slow link does not prolong a capture. The destructor
// waits for the read, and nothing else may use the source until then.
class Spool {
 public:
  Spool(VmSource& source, ReadOrder order);

  // Waits for the next part, or returns nullopt after the last one. Only the newest kPartsInFlight
  // parts stay valid. Fails if the read or its check has failed, or if the file cannot be read.
  [[nodiscard]] Result<std::optional<SpooledPart>> next();
  // Waits for the end of the read.
  [[nodiscard]] const Result<ReadOutcome>& outcome() const { return read_.get(); }

 private:
  // Returns nullopt if the file does not have the whole part yet.
  [[nodiscard]] Result<std::optional<SpooledPart>> read_part();

  const std::shared_ptr<ReadCheck> check_;
  std::mutex mutex_;
  Descriptor file_;  // these two are guarded by `mutex_`
  std::optional<DataKey> key_;
  std::uint64_t offset_ = 0;
  std::size_t parts_ = 0;
  std::array<std::string, kPartsInFlight> records_;
  std::shared_future<Result<ReadOutcome>> read_;  // is destroyed first
};

}  // namespace clusterd::site
