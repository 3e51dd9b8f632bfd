// Tests the slot format and SlotDevice on real files.
#include "fencing/storage/slot_device.h"

#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "clusterd/model/vm/readiness.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace slot_device_test {

using namespace clusterd;
using namespace clusterd::storage;
using clusterd::test::numbered_uuid;

namespace {

const ClusterId kCluster{numbered_uuid(1, 1)};
const ClusterId kOtherCluster{numbered_uuid(1, 2)};

Slot slot(std::uint32_t node, std::uint64_t beat, const ClusterId& cluster = kCluster) {
  return Slot{cluster, {NodeId(node), BootId{numbered_uuid(4, node)}}, beat, 1767225600000};
}

// A file with 1 MiB of zeros. It is in the current directory, as /tmp may not support direct I/O.
struct SharedFile {
  std::string path = std::filesystem::absolute("clusterd-slots-XXXXXX");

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

// A directory with a marker file, in the current directory for the same reason.
struct SharedDirectory {
  std::string path = std::filesystem::absolute("clusterd-shared-XXXXXX");
  std::string heartbeats;

  SharedDirectory() {
    REQUIRE(mkdtemp(path.data()) != nullptr);
    heartbeats = path + "/" + std::string(kAutomaticHeartbeat) + kCluster.str();
    std::ofstream(path + "/" + kStorageMarker) << "marker";
  }
  ~SharedDirectory() { std::filesystem::remove_all(path); }
};

using Heartbeats = FlatMap<NodeId, HeartbeatSlot>;

Heartbeats seen(SlotDevice& device, const Slot& ours) {
  auto result = device.poll(ours, 3);
  if (const auto* failed = std::get_if<PollError>(&result)) FAIL(failed->problem);
  return std::get<Heartbeats>(result);
}

PollError failure(SlotDevice& device, const Slot& ours, std::uint32_t highest = 3) {
  auto result = device.poll(ours, highest);
  REQUIRE(std::holds_alternative<PollError>(result));
  return std::get<PollError>(result);
}

}  // namespace

TEST_CASE("slots: nodes read each other's heartbeats through separate descriptors") {
  const SharedFile file;
  SlotDevice one(file.path);
  SlotDevice two(file.path);
  CHECK(seen(one, slot(1, 100)).empty());
  CHECK(seen(two, slot(2, 70)) == Heartbeats{{NodeId(1), {slot(1, 0).host.boot, 100}}});
  const Heartbeats both = seen(one, slot(1, 101));
  CHECK(both.at(NodeId(2)).beat == 70);
  CHECK(both.at(NodeId(1)).beat == 100);
}

TEST_CASE("slots: a damaged slot is ignored until the next write replaces it") {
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
  SECTION("written by another node") {
    file.write(2 * kSlotSize, encode_slot(slot(3, 71)));
  }
  CHECK(seen(one, slot(1, 100)).empty());
  CHECK(seen(two, slot(2, 72)).contains(NodeId(1)));
  CHECK(seen(one, slot(1, 101)).at(NodeId(2)).beat == 72);
}

TEST_CASE("slots: a change to any byte invalidates a slot") {
  const std::string whole = encode_slot(slot(2, 71));
  REQUIRE(decode_slot(whole) == slot(2, 71));
  for (std::size_t at = 0; at < whole.size(); ++at) {
    std::string damaged = whole;
    damaged[at] = static_cast<char>(damaged[at] ^ 1);
    if (decode_slot(damaged)) FAIL("a flipped bit at " << at << " is accepted");
  }
  CHECK_FALSE(decode_slot(whole.substr(0, 512)));
  CHECK_FALSE(decode_slot(std::string(kSlotSize, '\0')));
}

TEST_CASE("slots: only the keys of the cluster authenticate a slot, also during a replacement") {
  Slot ping = slot(2, 71);
  for (std::uint32_t id = 1; id <= kMaxSlotPings; ++id)
    ping.received[NodeId(id)] = {ping.host.boot, ~0ULL};
  const Slot sent = signed_slot(ping, {"old", {"new"}});
  CHECK(decode_slot(encode_slot(sent)) == sent);
  CHECK_FALSE(verify_slot(sent, {"old"}).forged);
  CHECK_FALSE(verify_slot(sent, {"new", {"old"}}).forged);
  CHECK(verify_slot(sent, {"new"}).forged);
  CHECK(verify_slot(ping, {"old", {""}}).forged);
  Slot changed = sent;
  --changed.received.at(NodeId(1)).sent;
  CHECK(verify_slot(changed, {"old"}).forged);
}

TEST_CASE("slots: storage of another cluster is not modified") {
  const SharedFile file;
  SlotDevice theirs(file.path);
  SlotDevice ours(file.path);
  CHECK(seen(theirs, slot(1, 100, kOtherCluster)).empty());
  const PollError error = failure(ours, slot(1, 7));
  CHECK(error.how == PollFailure::unusable);
  CHECK(error.problem.find("another cluster (" + kOtherCluster.str()) != error.problem.npos);
  CHECK(seen(theirs, slot(2, 50, kOtherCluster)).at(NodeId(1)).beat == 100);
}

TEST_CASE("slots: storage with other data is not modified") {
  const SharedFile file;
  const std::size_t at = GENERATE(0, 1080, 5 * kSlotSize, kSlotsSize - 1);
  file.write(at, "x");
  SlotDevice device(file.path);
  const PollError error = failure(device, slot(1, 7));
  CHECK(error.how == PollFailure::unusable);
  CHECK(error.problem.find("contains other data") != error.problem.npos);
  std::string before(kSlotsSize, '\0');
  before[at] = 'x';
  CHECK(file.read(0, kSlotsSize) == before);
}

TEST_CASE("slots: storage that is erased while in use is claimed again") {
  const SharedFile file;
  SlotDevice one(file.path);
  SlotDevice two(file.path);
  CHECK(seen(one, slot(1, 100)).empty());
  file.write(0, std::string(kSlotsSize, '\0'));
  CHECK(seen(two, slot(2, 70)).empty());
  file.write(0, std::string(kSlotSize, '\0'));  // only the cluster's block
  CHECK(seen(one, slot(1, 101)).contains(NodeId(2)));
  CHECK(decode_slot(file.read(0, kSlotSize))->cluster == kCluster);
}

TEST_CASE("slots: the file must exist and have room for every node") {
  SlotDevice missing(std::filesystem::absolute("clusterd-slots-missing"));
  const PollError error = failure(missing, slot(1, 7));
  CHECK(error.how == PollFailure::io_error);
  CHECK(error.problem.ends_with("/clusterd-slots-missing: No such file or directory"));
  CHECK_FALSE(std::filesystem::exists("clusterd-slots-missing"));
  const SharedFile file;
  SlotDevice device(file.path);
  CHECK(failure(device, slot(256, 7)).problem.find("ids up to 255") != std::string::npos);
  std::filesystem::resize_file(file.path, kSlotSize);
  CHECK(failure(device, slot(1, 7)).problem.find("smaller than 1 MiB") != std::string::npos);
  std::filesystem::resize_file(file.path, kSlotsSize);
  CHECK(seen(device, slot(1, 8)).empty());  // the same SlotDevice recovers
}

TEST_CASE("slots: an automatic file is created, and again after it was deleted") {
  const SharedDirectory directory;
  SlotDevice one(directory.heartbeats);
  SlotDevice two(directory.heartbeats);
  CHECK(seen(one, slot(1, 100)).empty());
  CHECK(seen(two, slot(2, 70)).contains(NodeId(1)));
  std::filesystem::remove(directory.heartbeats);
  CHECK(seen(one, slot(1, 101)).empty());
  CHECK(seen(two, slot(2, 71)).at(NodeId(1)).beat == 101);
}

TEST_CASE("slots: no automatic file is created below an unmounted file system") {
  const SharedDirectory directory;
  std::filesystem::remove(directory.path + "/" + kStorageMarker);
  SlotDevice device(directory.heartbeats);
  CHECK(failure(device, slot(1, 100)).how == PollFailure::unusable);
  CHECK_FALSE(std::filesystem::exists(directory.heartbeats));
}

TEST_CASE("slots: a link in place of an automatic file is not followed") {
  const SharedDirectory directory;
  const SharedFile victim;
  if (GENERATE(false, true)) {
    std::filesystem::create_hard_link(victim.path, directory.heartbeats);
  } else {
    std::filesystem::create_symlink(std::filesystem::absolute(victim.path), directory.heartbeats);
  }
  SlotDevice device(directory.heartbeats);
  CHECK(failure(device, slot(1, 100)).how == PollFailure::unusable);
  CHECK(is_blank(victim.read(0, kSlotsSize)));
}

}  // namespace slot_device_test
