// VolumeStamp recognizes an earlier image of a volume (M8). It periodically writes a growing
// number, normally the time, to an unused block of the volume, and then to a file on the host. A
// volume whose number is lower than that of the file has been rolled back.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/vm/mirror.h"
#include "clusterd/os/child_process.h"

namespace clusterd::drbd {

inline constexpr std::uint64_t kStampSize = 4096;  // bytes

struct StampPlace {
  std::string device;
  std::uint64_t offset = 0;  // in bytes, a multiple of kStampSize
  VolumeId volume{};
};

// Neither field is set if there is no record for the place, which proves nothing.
struct StampCheck {
  bool is_rolled_back = false;
  std::optional<Duration> age{};  // of an intact stamp, by the host's clock
};

class VolumeStamp {
 public:
  using Clock = std::chrono::steady_clock;

  // `record` is the path of the file. Its directory is created if needed.
  explicit VolumeStamp(std::string record) : record_(std::move(record)) {}

  // Records the stamp whose write has ended, or begins the next write if it is due. A child process
  // writes, so this does not wait for the device. Fails once for each stamp that is not recorded.
  [[nodiscard]] Status poll(const StampPlace& place, Clock::time_point now);

  // Reads the device, and compares its stamp with the record. Fails if either is unreadable.
  [[nodiscard]] Result<StampCheck> check(const StampPlace& place) const;

  // Makes check() find a rollback of the recorded volume, if any. Fails on an I/O error.
  [[nodiscard]] Status revoke();
  // Removes the record, and makes the next stamp due. Fails on an I/O error.
  [[nodiscard]] Status forget();

 private:
  std::string record_;
  std::optional<ChildProcess> writer_;
  std::string written_;  // by `writer_`
  std::optional<Clock::time_point> began_;
};

}  // namespace clusterd::drbd
