// The decision to cancel a copy, against a model of QEMU's passes and of its auto-converge.
#include "clusterd/engine/placement/migration/copy_watch.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>

#include "clusterd/base/time.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/placement/migration.h"
#include "clusterd/notices/migration.h"
#include "tests/support/catch.h"

namespace copy_watch_test {

using clusterd::CopyFailure;
using clusterd::CopyProgress;
using clusterd::CopyWatch;
using clusterd::Duration;
using clusterd::Instant;
using clusterd::kCopyStallLimit;
using clusterd::MigrationSettings;
using std::chrono::hours;
using std::chrono::minutes;
using std::chrono::seconds;
namespace notice = clusterd::notice;

namespace {

constexpr std::uint64_t kMiB = 1ULL << 20;
constexpr std::uint64_t kGiB = 1ULL << 30;
constexpr Duration kSetup = minutes(1);

struct Guest {
  std::uint64_t memory = 0;
  std::uint64_t hot = 0;         // the memory that it keeps changing
  std::uint64_t dirty_rate = 0;  // bytes per second, without a throttle
};

// A migration over 100 MiB/s.
class Copy {
 public:
  explicit Copy(const Guest& guest, const MigrationSettings& settings = {})
      : guest_(guest), throttles_(settings.auto_converge), watch_(Instant{}, settings, kSetup) {
    progress_.left = pass_size_ = guest.memory;
    progress_.pass = 1;
  }

  // Returns nullopt if the copy completes.
  std::optional<CopyFailure> run() {
    while (true) {
      took_ += kStep;
      REQUIRE(took_ < hours(24));
      if (step()) return std::nullopt;
      if (took_ % seconds(5) != Duration(0)) continue;
      watch_.on(Instant{} + took_, progress_);
      if (auto failure = watch_.failure(Instant{} + took_)) return failure;
    }
  }
  [[nodiscard]] Duration took() const { return took_; }
  [[nodiscard]] std::uint32_t throttle() const { return progress_.throttle; }

 private:
  static constexpr Duration kStep{250};
  static constexpr std::uint64_t kBytesInStep = 25 * kMiB;

  // Returns whether the rest fits into the downtime.
  bool step() {
    const std::uint64_t sent = std::min(progress_.left, kBytesInStep);
    progress_.left -= sent;
    progress_.transferred += sent;
    const std::uint64_t changed = guest_.dirty_rate / 4 * (100 - progress_.throttle) / 100;
    dirty_ = std::min(guest_.hot, dirty_ + (changed * sent / kBytesInStep));
    if (progress_.left != 0) return false;
    if (throttles_ && dirty_ > pass_size_ / 2 && ++excessive_ % 2 == 0) {
      progress_.throttle = std::clamp(progress_.throttle + 10, 20U, 99U);
    }
    ++progress_.pass;
    progress_.left = pass_size_ = dirty_;
    dirty_ = 0;
    return progress_.left <= kBytesInStep;
  }

  Guest guest_;
  bool throttles_;
  CopyWatch watch_;
  CopyProgress progress_;
  Duration took_{0};
  std::uint64_t pass_size_ = 0;
  std::uint64_t dirty_ = 0;
  std::uint32_t excessive_ = 0;
};

CopyProgress after(std::uint64_t transferred) {
  CopyProgress progress;
  progress.transferred = transferred;
  progress.pass = 1;
  return progress;
}

MigrationSettings with_timeout(Duration timeout) {
  MigrationSettings settings;
  settings.timeout = timeout;
  return settings;
}

}  // namespace

TEST_CASE("copy watch: a large guest may take hours") {
  Copy copy({.memory = 1024 * kGiB, .hot = 64 * kGiB, .dirty_rate = 30 * kMiB});
  CHECK_FALSE(copy.run());
  CHECK(copy.took() > hours(3));
}

TEST_CASE("copy watch: a busy guest gets the time that the throttle needs to rise") {
  const std::uint64_t hot = GENERATE(kGiB / 4, 2 * kGiB, 30 * kGiB);
  Copy copy({.memory = 64 * kGiB, .hot = hot, .dirty_rate = 4 * kGiB});
  CHECK_FALSE(copy.run());
  CHECK(copy.throttle() == 99);
}

TEST_CASE("copy watch: a guest that outpaces the full throttle is given up") {
  const std::uint64_t hot = GENERATE(kGiB / 4, 2 * kGiB, 30 * kGiB);
  Copy copy({.memory = 64 * kGiB, .hot = hot, .dirty_rate = 20 * kGiB});
  const auto failure = copy.run();
  REQUIRE(failure);
  CHECK(failure.value().reason == notice::migration_abort_outpaced(99U));
  CHECK(failure.value().outpaced);
}

TEST_CASE("copy watch: without a throttle, the passes must get shorter") {
  MigrationSettings settings;
  settings.auto_converge = false;
  CHECK_FALSE(Copy({64 * kGiB, 64 * kGiB, 90 * kMiB}, settings).run());
  Copy busy({8 * kGiB, kGiB, 110 * kMiB}, settings);
  CHECK(busy.run().value().reason == notice::migration_abort_outpaced_unthrottled);
  CHECK(busy.took() < minutes(5));
}

TEST_CASE("copy watch: a declared timeout is the time that a guest gets") {
  Copy large({.memory = 1024 * kGiB}, with_timeout(minutes(10)));
  const auto slow = large.run().value();
  CHECK(slow.reason == notice::migration_abort_timed_out);
  CHECK(large.took() == minutes(10));
  CHECK_FALSE(slow.outpaced);
  Copy busy({8 * kGiB, kGiB, 20 * kGiB}, with_timeout(hours(2)));
  CHECK(busy.run().value().outpaced);
  CHECK(busy.took() == hours(2));
}

TEST_CASE("copy watch: a copy that transfers almost nothing has stalled") {
  const Duration timeout = GENERATE(Duration(0), Duration(hours(2)));
  CopyWatch watch(Instant{}, with_timeout(timeout), kSetup);
  CHECK(watch.deadline() == Instant{} + kSetup + kCopyStallLimit);
  const Instant last = Instant{} + seconds(5);
  watch.on(last, after(kGiB));
  watch.on(last + minutes(1), after(kGiB + kMiB));
  CHECK(watch.deadline() == last + kCopyStallLimit);
  CHECK_FALSE(watch.failure(last + (kCopyStallLimit - Duration(1))));
  const auto failure = watch.failure(last + kCopyStallLimit).value();
  CHECK(failure.reason == notice::migration_abort_stalled);
  CHECK_FALSE(failure.outpaced);
}

}  // namespace copy_watch_test
