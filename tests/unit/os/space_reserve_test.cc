// The reserve of disk space and the thresholds of free space. The lab test full_disks fills a real
// file system.
#include "clusterd/os/space_reserve.h"

#include <sys/stat.h>

#include "clusterd/os/free_space.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace space_reserve_test {

using namespace clusterd;

namespace {

constexpr std::uint64_t kSlice = SpaceReserve::kSlice;
constexpr std::uint64_t kGigabyte = 1'000'000'000;

struct Reserved {
  // tmpfs rejects a request for more than its size at once, without filling itself.
  test::TemporaryFolder folder{"/dev/shm"};
  const SpaceReserve reserve{folder.path};

  // Returns the bytes that the slices really occupy.
  [[nodiscard]] std::uint64_t held() const {
    std::uint64_t bytes = 0;
    for (const auto& entry : std::filesystem::directory_iterator(folder.path + "/reserve")) {
      struct stat status {};
      REQUIRE(::stat(entry.path().c_str(), &status) == 0);
      bytes += static_cast<std::uint64_t>(status.st_blocks) * 512;
    }
    return bytes;
  }
  [[nodiscard]] std::uint64_t too_much() const {
    const std::uint64_t size = measure_space(folder.path).value().size;
    REQUIRE(size != 0);
    return size + kGigabyte;
  }
};

}  // namespace

TEST_CASE_METHOD(Reserved, "space reserve: it grows and shrinks to the requested size") {
  REQUIRE(reserve.resize(4 * kSlice).ok());
  CHECK(held() == 4 * kSlice);
  REQUIRE(reserve.resize(kSlice + 1).ok());
  CHECK(held() == 2 * kSlice);
  REQUIRE(reserve.resize(0).ok());
  CHECK(held() == 0);
}

TEST_CASE_METHOD(Reserved, "space reserve: an old slice without blocks is replaced") {
  REQUIRE(reserve.resize(kSlice).ok());
  const std::string slice = folder.path + "/reserve/0";
  std::filesystem::resize_file(slice, 0);
  const auto written = std::filesystem::last_write_time(slice);
  std::filesystem::last_write_time(slice, written - std::chrono::hours(1));
  REQUIRE(reserve.resize(kSlice).ok());
  CHECK(held() == kSlice);
}

TEST_CASE_METHOD(Reserved, "space reserve: only a write that does not fit draws on it") {
  REQUIRE(reserve.resize(8 * kSlice).ok());
  CHECK(reserve.make_room(kSlice) == 0);
  CHECK(held() == 8 * kSlice);
  CHECK(SpaceReserve::beside(folder.path + "/file").make_room(too_much(), 3 * kSlice) == 5);
  CHECK(held() == 3 * kSlice);
  CHECK(reserve.make_room(too_much()) == 3);
  CHECK(reserve.restore(2) == 2);
  CHECK(held() == 2 * kSlice);
}

TEST_CASE("free space: the default threshold suits a small and a large file system") {
  const auto is_short = [](std::uint64_t size, std::uint64_t free) {
    return describe_shortage({size * kGigabyte, free * kGigabyte}, std::nullopt).has_value();
  };
  CHECK_FALSE(is_short(20, 3));
  CHECK(is_short(20, 1));
  CHECK_FALSE(is_short(20'000, 300));
  CHECK(is_short(20'000, 200));
  CHECK_FALSE(is_short(0, 0));
}

TEST_CASE("free space: a setting replaces the threshold for bytes, but not that for inodes") {
  CHECK_FALSE(describe_shortage({20 * kGigabyte, kGigabyte}, kGigabyte).has_value());
  CHECK(describe_shortage({20 * kGigabyte, 5 * kGigabyte}, 6 * kGigabyte).has_value());
  CHECK_FALSE(describe_shortage({kGigabyte, kGigabyte}, 6 * kGigabyte).has_value());
  CHECK(describe_shortage({kGigabyte, kGigabyte, 1000, 99}, 1).has_value());
  CHECK_FALSE(describe_shortage({kGigabyte, kGigabyte, 100'000'000, 60'000}, 1).has_value());
}

TEST_CASE("free space: a thin pool can lack space for its data or for its metadata") {
  const auto found = find_thin_pool_shortages(
      "vg-sound-tpool: 0 2097152 thin-pool 1 80/100 14000/16384 - rw queue_if_no_space - 25\n"
      "vg-data-tpool: 0 2097152 thin-pool 1 10/100 15000/16384 - rw queue_if_no_space - 25\n"
      "vg-failed-tpool: 0 2097152 thin-pool Fail\n"
      "vg-metadata-tpool: 0 2097152 thin-pool 1 91/100 0/16384 - rw queue_if_no_space - 25\n",
      std::nullopt);
  CHECK(found.size() == 3);
  CHECK(found.contains("vg-failed-tpool"));
  CHECK(found.contains("vg-data-tpool"));
  CHECK(found.contains("vg-metadata-tpool"));
}

TEST_CASE_METHOD(Reserved, "free space: a file system is named by its mount point") {
  CHECK(mount_point_of(folder.path) == std::filesystem::canonical("/dev/shm").string());
  CHECK_FALSE(measure_space(folder.path + "/missing").ok());
}

}  // namespace space_reserve_test
