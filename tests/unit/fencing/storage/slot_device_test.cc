// Slots on real files, read and written as on a shared device.
#include "fencing/storage/slot_device.h"

#include <unistd.h>

#include <catch2/catch.hpp>
#include <filesystem>
#include <fstream>

#include "tests/support/cluster_builder.h"

using namespace clusterd;
using clusterd::test::numbered_uuid;

namespace {

const ClusterId kCluster{numbered_uuid(1, 1)};
const ClusterId kOtherCluster{numbered_uuid(1, 2)};

Slot slot(std::uint32_t node, std::uint64_t beat, const ClusterId& cluster = kCluster) {
  return Slot{cluster, {NodeId(node), BootId{numbered_uuid(4, node)}}, beat, 1767225600000};
}

// A file of a MiB of zeros, in the present folder: some /tmp know no direct I/O.
struct SharedFile {
  std::string path = "clusterd-slots-XXXXXX";

  SharedFile() {
    const int fd = mkstemp(path.data());
    REQUIRE(fd >= 0);
    REQUIRE(ftruncate(fd, kSlotsSize) == 0);
    close(fd);
  }
  ~SharedFile() { std::filesystem::remove(path); }

  void write(std::size_t at, const std::string& bytes) const {
    std::fstream file(path, std::ios::in | std::ios::out | std::ios::binary);
    file.seekp(static_cast<std::streamoff>(at));
    file << bytes;
    REQUIRE(file.flush());
  }
  [[nodiscard]] std::string read(std::size_t at, std::size_t size) const {
    std::ifstream file(path, std::ios::binary);
    file.seekg(static_cast<std::streamoff>(at));
    std::string bytes(size, '\0');
    file.read(bytes.data(), static_cast<std::streamsize>(size));
    return bytes;
  }
};

using Hearts = FlatMap<NodeId, Heart>;

Hearts seen(SlotDevice& device, const Slot& ours) {
  auto looked = device.look(ours, 3);
  if (const auto* failed = std::get_if<LookFailed>(&looked)) FAIL(failed->problem);
  return std::get<Hearts>(looked);
}

LookFailed failure(SlotDevice& device, const Slot& ours, std::uint32_t highest = 3) {
  auto looked = device.look(ours, highest);
  REQUIRE(std::holds_alternative<LookFailed>(looked));
  return std::get<LookFailed>(looked);
}

}  // namespace

TEST_CASE("slots: hosts see each other's heartbeats, through descriptors of their own") {
  const SharedFile file;
  SlotDevice one(file.path);
  SlotDevice two(file.path);
  CHECK(seen(one, slot(1, 100)).empty());
  CHECK(seen(two, slot(2, 70)) == Hearts{{NodeId(1), {slot(1, 0).host.boot, 100}}});
  const Hearts both = seen(one, slot(1, 101));
  CHECK(both.at(NodeId(2)).beat == 70);
  CHECK(both.at(NodeId(1)).beat == 100);
}

TEST_CASE("slots: a torn one, and one with a flipped bit, is no heartbeat, and mends itself") {
  const SharedFile file;
  SlotDevice one(file.path);
  SlotDevice two(file.path);
  CHECK(seen(two, slot(2, 70)).empty());
  const std::string whole = encode_slot(slot(2, 71));
  SECTION("torn") {
    file.write(2 * kSlotSize, whole.substr(0, 60));
  }
  SECTION("flipped") {
    std::string flipped = whole;
    flipped[60] = static_cast<char>(flipped[60] ^ 4);
    file.write(2 * kSlotSize, flipped);
  }
  SECTION("of another node") {
    file.write(2 * kSlotSize, encode_slot(slot(3, 71)));
  }
  CHECK(seen(one, slot(1, 100)).empty());
  CHECK(seen(two, slot(2, 72)).contains(NodeId(1)));
  CHECK(seen(one, slot(1, 101)).at(NodeId(2)).beat == 72);
}

TEST_CASE("slots: every byte of a slot is under its digest") {
  const std::string whole = encode_slot(slot(2, 71));
  REQUIRE(decode_slot(whole) == slot(2, 71));
  for (std::size_t at = 0; at < whole.size(); ++at) {
    std::string damaged = whole;
    damaged[at] = static_cast<char>(damaged[at] ^ 1);
    if (decode_slot(damaged)) FAIL("a flipped bit at " << at << " is believed");
  }
  CHECK_FALSE(decode_slot(whole.substr(0, 512)));
  CHECK_FALSE(decode_slot(std::string(kSlotSize, '\0')));
}

TEST_CASE("slots: what belongs to another cluster is left alone") {
  const SharedFile file;
  SlotDevice theirs(file.path);
  SlotDevice ours(file.path);
  CHECK(seen(theirs, slot(1, 100, kOtherCluster)).empty());
  const LookFailed no = failure(ours, slot(1, 7));
  CHECK(no.how == LookFailure::unfit);
  CHECK(no.problem.find("belongs to another cluster, " + kOtherCluster.str()) != no.problem.npos);
  CHECK(seen(theirs, slot(2, 50, kOtherCluster)).at(NodeId(1)).beat == 100);
}

TEST_CASE("slots: nothing is written where anything else lies") {
  const SharedFile file;
  const std::size_t at = GENERATE(0, 1080, 5 * kSlotSize, kSlotsSize - 1);
  file.write(at, "x");
  SlotDevice device(file.path);
  const LookFailed no = failure(device, slot(1, 7));
  CHECK(no.how == LookFailure::unfit);
  CHECK(no.problem.find("something else lies there") != no.problem.npos);
  std::string before(kSlotsSize, '\0');
  before[at] = 'x';
  CHECK(file.read(0, kSlotsSize) == before);
}

TEST_CASE("slots: storage that is wiped under the hosts is theirs again") {
  const SharedFile file;
  SlotDevice one(file.path);
  SlotDevice two(file.path);
  CHECK(seen(one, slot(1, 100)).empty());
  file.write(0, std::string(kSlotsSize, '\0'));
  CHECK(seen(two, slot(2, 70)).empty());
  file.write(0, std::string(kSlotSize, '\0'));  // the mark alone
  CHECK(seen(one, slot(1, 101)).contains(NodeId(2)));
  CHECK(decode_slot(file.read(0, kSlotSize))->cluster == kCluster);
}

TEST_CASE("slots: a file is never created, and must have room for all") {
  SlotDevice missing("clusterd-slots-missing");
  const LookFailed no = failure(missing, slot(1, 7));
  CHECK(no.how == LookFailure::silent);
  CHECK(no.problem == "clusterd-slots-missing: No such file or directory");
  CHECK_FALSE(std::filesystem::exists("clusterd-slots-missing"));
  const SharedFile file;
  SlotDevice device(file.path);
  CHECK(failure(device, slot(256, 7)).problem.find("an id up to 255") != std::string::npos);
  std::filesystem::resize_file(file.path, kSlotSize);
  CHECK(failure(device, slot(1, 7)).problem.find("smaller than 1 MiB") != std::string::npos);
  std::filesystem::resize_file(file.path, kSlotsSize);
  CHECK(seen(device, slot(1, 8)).empty());  // mended under the same descriptor's owner
}
