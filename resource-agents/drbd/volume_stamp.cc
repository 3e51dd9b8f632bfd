#include "resource-agents/drbd/volume_stamp.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <sstream>
#include <variant>

#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"

namespace clusterd::drbd {
namespace {

constexpr std::chrono::seconds kStampInterval{10};
constexpr std::uint64_t kRevokedStamp = UINT64_MAX;

struct Stamp {
  std::uint64_t volume = 0;
  std::uint64_t offset = 0;
  std::uint64_t number = 0;
};

std::uint64_t stamp_clock() {
  return static_cast<std::uint64_t>(std::chrono::system_clock::now().time_since_epoch() /
                                    std::chrono::seconds(1));
}

// The length is constant, so the record is overwritten in place, even on a full file system.
std::string stamp_text(const Stamp& stamp) {
  return fmt::format("{:020} {:020} {:020}\n", stamp.volume, stamp.offset, stamp.number);
}

std::optional<Stamp> parse_stamp(const std::string& text) {
  Stamp stamp;
  std::istringstream words(text);
  if (words >> stamp.volume >> stamp.offset >> stamp.number) return stamp;
  return std::nullopt;
}

// A power cut can leave a new file empty, which counts as no record.
Result<std::optional<Stamp>> read_stamp_record(const std::string& path) {
  const auto text = read_file(path);
  if (!text) return text.error();
  return parse_stamp(text.value().value_or(""));
}

Status write_stamp_record(const std::string& path, const std::string& text) {
  if (Status made = make_directories(path.substr(0, path.rfind('/')), 0700); !made) return made;
  const auto file = File::open(path, O_WRONLY | O_CREAT);
  if (!file) return file.error();
  if (Status written = file.value().write_at(0, text); !written) return written;
  return file.value().sync(::fdatasync);
}

}  // namespace

Status VolumeStamp::poll(const StampPlace& place, Clock::time_point now) {
  if (!writer_) {
    if (began_ && now < *began_ + kStampInterval) return ok_status();
    began_ = now;
    const auto last = read_stamp_record(record_);
    if (!last) return last.error();
    Stamp next{place.volume.value, place.offset, stamp_clock()};
    if (last.value() && last.value()->number != kRevokedStamp) {
      next.number = std::max(next.number, last.value()->number + 1);
    }
    written_ = stamp_text(next);
    auto spawned = ChildProcess::spawn(
        {.command = {"/bin/dd", "of=" + place.device, fmt::format("bs={}", kStampSize),
                     fmt::format("seek={}", place.offset / kStampSize), "count=1",
                     "iflag=fullblock", "conv=sync,notrunc,nocreat,fsync", "status=none"},
         .input = written_,
         .discard_stderr = true});
    if (const auto* refused = std::get_if<NotSpawned>(&spawned)) {
      return Error{"cannot write a stamp to " + place.device + ": " + refused->problem};
    }
    writer_.emplace(std::get<ChildProcess>(std::move(spawned)));
  }
  const auto ended = writer_->wait(Duration(5), [](std::string_view) {});
  if (!ended && writer_->exit_fd() >= 0) return ok_status();
  writer_.reset();
  if (!ended || !ended->succeeded()) return Error{"cannot write a stamp to " + place.device};
  return write_stamp_record(record_, written_);
}

Result<StampCheck> VolumeStamp::check(const StampPlace& place) const {
  const auto last = read_stamp_record(record_);
  if (!last) return last.error();
  const std::optional<Stamp>& wanted = last.value();
  if (!wanted || wanted->volume != place.volume.value || wanted->offset != place.offset) {
    return StampCheck{};
  }
  const auto device = File::open(place.device, O_RDONLY);
  if (!device) return device.error();
  std::string block(kStampSize, '\0');
  const ssize_t got = ::pread(device.value().descriptor(), block.data(), block.size(),
                              static_cast<off_t>(place.offset));
  if (got != std::ssize(block)) {
    const int cause = got < 0 ? errno : EIO;
    return system_error("cannot read " + place.device, cause);
  }
  const std::optional<Stamp> found = parse_stamp(block);
  if (!found || found->volume != wanted->volume || found->number < wanted->number) {
    return StampCheck{.is_rolled_back = true};
  }
  const std::uint64_t now = stamp_clock();
  const auto age = static_cast<std::int64_t>(now - std::min(now, found->number));
  return StampCheck{.age = Duration(age * 1000)};
}

Status VolumeStamp::revoke() {
  writer_.reset();
  const auto last = read_stamp_record(record_);
  if (!last) return last.error();
  if (!last.value()) return ok_status();
  return write_stamp_record(
      record_, stamp_text({last.value()->volume, last.value()->offset, kRevokedStamp}));
}

Status VolumeStamp::forget() {
  writer_.reset();
  began_.reset();
  return ::access(record_.c_str(), F_OK) == 0 ? remove_file(record_) : ok_status();
}

}  // namespace clusterd::drbd
