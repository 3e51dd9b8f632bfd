#include <functional>

#include "clusterd/site/delta/data_protocol.h"
#include "tests/support/catch.h"
#include "tests/support/disk_names.h"

namespace clusterd::site::delta_format_test {
namespace {

PutPart sound_part() {
  PartBuilder builder;
  builder.add_block(0, 0, std::string(kDeltaBlock, 'a'));
  builder.add_block(0, kDeltaBlock, std::string(kDeltaBlock, 'b'));
  builder.add_block(0, 2 * kDeltaBlock, std::string(kDeltaBlock, '\0'));
  builder.add_block(1, kDeltaBlock, "the end");
  const DiskSizes disks{{"vda", 1U << 30}, {"vdb", kDeltaBlock + 7}};
  return {test::with_disk_ids({"b", "a", ClusterTime{1}, disks}), 0, builder.take(), true};
}

bool is_rejected(const PutPart& put) {
  const auto reply = screen_data_request(encode_data_request({"shop", 0, VmId{}, put}));
  return reply && decode_data_reply(*reply).value().code == DataCode::corrupt;
}

TEST_CASE("A part joins neighboring blocks, and stores no zeros") {
  const PutPart put = sound_part();
  CHECK_FALSE(is_rejected(put));
  CHECK(put.part.extents.size() == 3);
  CHECK(unpack_part(put.part, put.manifest.disks).value().view() ==
        std::string(kDeltaBlock, 'a') + std::string(kDeltaBlock, 'b') + "the end");
}

TEST_CASE("A block keeps its place after a gap, and its data if that is a single byte") {
  std::string block(kDeltaBlock, '\0');
  block.back() = 'x';
  PartBuilder builder;
  builder.add_block(0, 0, block);
  builder.add_block(0, 2 * kDeltaBlock, block);
  const DeltaPart part = builder.take();
  REQUIRE(part.extents.size() == 2);
  CHECK(part.extents[1].offset == 2 * kDeltaBlock);
  CHECK((unpack_part(part, {{"vda", 3 * kDeltaBlock}}).value().view() == block + block));
}

TEST_CASE("A part with a changed bit does not match its checksum") {
  PutPart data = sound_part();
  std::string packed(data.part.packed.view());
  packed[packed.size() - 2] ^= 1;
  data.part.packed = PartData(packed);
  CHECK(is_rejected(data));
  PutPart extent = sound_part();
  extent.part.extents[1].offset += kDeltaBlock;
  CHECK(is_rejected(extent));
}

TEST_CASE("A malicious part is rejected although its checksum is right") {
  const std::vector<std::function<void(PutPart&)>> attacks = {
      [](PutPart& put) { put.part.extents[2].disk = 2; },
      [](PutPart& put) { put.part.extents[1].offset = 1U << 30; },
      [](PutPart& put) { put.part.extents[1].length = 0 - kDeltaBlock; },
      [](PutPart& put) { put.part.extents[1].offset += 512; },
      [](PutPart& put) { put.part.extents[1].offset = 0; },
      [](PutPart& put) { put.part.extents[1].zeros = false; },
      [](PutPart& put) { put.part.extents[0].zeros = true; },
      [](PutPart& put) {
        put.part.extents = {{0, 0, 2 * kMaxPartData, false}};
      },
      [](PutPart& put) {
        put.part.packed = PartData(pack_firmware(std::string(32U << 20, 'x')).value());
      },
      [](PutPart& put) { put.manifest.point = "../b"; },
      [](PutPart& put) { put.manifest.disks["z/a"] = 1; },
      [](PutPart& put) {
        put.manifest.disks.begin()->second = put.manifest.layout[0].size = UINT64_MAX;
      },
      [](PutPart& put) { put.manifest.layout.pop_back(); },
      [](PutPart& put) { put.manifest.layout[1].target = "vda"; },
      [](PutPart& put) { put.manifest.layout[1].target = "../vdb"; },
      [](PutPart& put) { put.domain.resize(1U << 20, ' '); },
      [](PutPart& put) { put.age = Duration(-1); },
      [](PutPart& put) { put.firmware[FirmwareKind::uefi] = "not zstd"; },
  };
  for (std::size_t number = 0; number < attacks.size(); ++number) {
    PutPart put = sound_part();
    attacks[number](put);
    seal_part(put.part);
    INFO(number);
    CHECK(is_rejected(put));
  }
}

// Returns a full part whose blocks begin with `length` random bytes.
DeltaPart full_part(std::size_t length) {
  PartBuilder builder;
  std::string block(kDeltaBlock, '\0');
  std::uint64_t state = 1;
  for (std::uint64_t offset = 0; !builder.full(); offset += 2 * kDeltaBlock) {
    for (std::size_t at = 0; at < length; ++at) {
      block[at] = static_cast<char>((state = state * 6364136223846793005 + 1) >> 56);
    }
    builder.add_block(0, offset, block);
  }
  return builder.take();
}

TEST_CASE("A full part of random data is stored as it is, and fits into a message") {
  PutPart put = sound_part();
  put.part = full_part(kDeltaBlock);
  CHECK(put.part.packed.size() == kMaxPartData);
  CHECK_FALSE(is_rejected(put));
  std::string packed(put.part.packed.view());
  packed[kMaxPartData / 2] ^= 1;
  put.part.packed = PartData(packed);
  CHECK(is_rejected(put));
}

TEST_CASE("A full part is compressed if only the end of each block allows it") {
  CHECK(full_part(kDeltaBlock - kExtentUnit).packed.size() < kMaxPartData * 95 / 100);
}

TEST_CASE("Only a part may be followed by data") {
  CHECK_FALSE(decode_data_request(encode_data_request({"shop", 0, {}, QueryReplica{}}) + "x"));
}

}  // namespace
}  // namespace clusterd::site::delta_format_test
