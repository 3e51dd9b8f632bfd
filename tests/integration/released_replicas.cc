// Recovers the replicas that earlier releases have written. Needs root.
//
// With CLUSTERD_NEW_RELEASE=VERSION in the environment, it first stores one for that version.

#include <sched.h>
#include <sys/mount.h>

#include <random>

#include "tests/support/catch.h"
#include "tests/support/replica_bench.h"
#include "tests/support/source_file.h"

namespace clusterd::site::released_replicas {
namespace {

namespace fs = std::filesystem;

// The stored replicas have the content that these constants and functions describe. Do not change
// them.
constexpr const char* kArchive = "replica.tar.gz";
constexpr const char* kFolder = "/run/clusterd-released-replica";
constexpr std::size_t kPoints = 7;
constexpr std::uint64_t kApplied = 5;

ClusterTime time_of(std::size_t point) {
  return ClusterTime{1'735'689'600'000 + 11'000 * static_cast<std::int64_t>(point)};
}

std::string variables_of(std::size_t point) {
  return "UEFI variables " + std::to_string(point / 2);
}

// Returns a block that differs for each `seed`, and compresses well.
std::string block_of(std::size_t seed) {
  std::minstd_rand random(seed);
  std::string block(kDeltaBlock, static_cast<char>(seed));
  for (std::size_t at = 0; at < block.size(); at += 1021) block[at] = static_cast<char>(random());
  return block;
}

// Each point changes both disks. In turn, vda grows, gets a hole, and shrinks to an odd size.
test::DiskContents disks_of(std::size_t point) {
  std::string vda = block_of(1) + block_of(10 + point) + block_of(2);
  if (point >= 2) vda += block_of(3);
  if (point >= 3) vda.replace(0, kDeltaBlock, kDeltaBlock, '\0');
  if (point >= 5) vda.resize(2 * kDeltaBlock + 512);
  return {{"vda", vda}, {"vdb", block_of(20 + point)}};
}

// A journal has the absolute paths of its disks, so this bench always works in kFolder. A private
// mount keeps simultaneous runs apart.
class FixedBench : public test::ReplicaBench {
 public:
  FixedBench() : temporary_(folder.path) {
    fs::create_directories(kFolder);
    REQUIRE(::unshare(CLONE_NEWNS) == 0);
    REQUIRE(::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0);
    REQUIRE(::mount(temporary_.c_str(), kFolder, nullptr, MS_BIND, nullptr) == 0);
    folder.path = kFolder;
    plan.site.journal_dir = folder.path + "/journal";
    plan.site.allow_paths = {folder.path + "/replicas/"};
    plan.declaration.history = std::chrono::years(100);
    declare({"vda", "vdb"}, "qcow2");
  }
  ~FixedBench() {
    stop();
    CHECK(::umount2(kFolder, MNT_DETACH) == 0);
    folder.path = temporary_;
  }

  void unpack(const fs::path& archive) const { run({"tar", "-C", kFolder, "-xf", archive}); }

  [[nodiscard]] bool has(const test::DiskContents& disks) const {
    return std::ranges::all_of(
        disks, [&](const auto& disk) { return read_disk(disk.first) == disk.second; });
  }

 private:
  std::string temporary_;
};

// The replica has undo deltas before the point kApplied, and redo deltas after it.
void store_replica(const fs::path& archive) {
  if (fs::exists(archive)) FAIL(archive << " exists, and must not be replaced");
  FixedBench bench;
  for (std::size_t point = 0; point < kPoints; ++point) {
    bench.time = time_of(point);
    bench.firmware[FirmwareKind::uefi] = pack_firmware(variables_of(point)).value();
    bench.replicate(disks_of(point), 2);
    if (point + 1 != kApplied) continue;
    FixedBench::await([&] { return bench.content().record.applied == kApplied; });
  }
  bench.stop();
  REQUIRE(bench.content().record.applied == kApplied);
  fs::create_directories(archive.parent_path());
  FixedBench::run({"tar", "-C", kFolder, "-czSf", archive, "journal", "replicas"});
}

void check_point(const fs::path& archive, std::size_t point) {
  CAPTURE(point);
  FixedBench bench;
  bench.unpack(archive);
  REQUIRE(bench.content().record.applied == kApplied);
  const ReplicationTaskEnded ended = bench.activate(time_of(point));
  REQUIRE_FALSE(ended.error);
  CHECK(ended.point == time_of(point));
  CHECK(bench.has(disks_of(point)));
  CHECK(FixedBench::read(bench.path("vars")) == variables_of(point));
}

void check_continuation(const fs::path& archive) {
  FixedBench bench;
  bench.unpack(archive);
  test::DiskContents disks = disks_of(kPoints - 1);
  disks["vdb"] = block_of(99);
  bench.replicate(disks);
  CHECK(bench.blocks_sent == 1);
  CHECK(bench.content().oldest_time() == time_of(0));
  REQUIRE_FALSE(bench.activate().error);
  CHECK(bench.has(disks));
}

TEST_CASE("A released replica recovers each of its points, and continues without a new copy") {
  const fs::path root = test::source_file("tests/formats");
  if (const char* version = std::getenv("CLUSTERD_NEW_RELEASE")) {
    store_replica(root / version / kArchive);
  }
  REQUIRE(fs::is_directory(root / "level-3"));
  for (const auto& folder : fs::directory_iterator(root)) {
    const fs::path& release = folder.path();
    if (release.filename() == "0.1.0") continue;  // it has stored no replica
    CAPTURE(release);
    for (std::size_t point = 0; point < kPoints; ++point) check_point(release / kArchive, point);
    check_continuation(release / kArchive);
  }
}

}  // namespace
}  // namespace clusterd::site::released_replicas
