// A block of heartbeat storage. It may be accepted only if it is exactly what clusterd would write.
// The target also tries it with a correct digest, which random input would never have.
// runs: 40000
#include "clusterd/base/assert.h"
#include "clusterd/base/digest.h"
#include "clusterd/base/serialize.h"
#include "fencing/storage/slots.h"
#include "tests/fuzz/support/fuzz.h"

using namespace clusterd;
using namespace clusterd::storage;

namespace {

constexpr std::size_t kDigest = sizeof(std::uint64_t);

void check_block(std::string block) {
  block.resize(kSlotSize);
  const auto slot = decode_slot(block);
  CLUSTERD_ASSERT(!slot || encode_slot(*slot) == block);
  CLUSTERD_ASSERT(!slot || !is_blank(block));
}

}  // namespace

void fuzz_one(std::string_view input) {
  std::string block(input.substr(0, kSlotSize));
  check_block(block);
  if (block.size() < kDigest) return;
  block.resize(block.size() - kDigest);
  StringSink digest;
  write(digest, digest_of(block));
  check_block(block + std::move(digest).take());
}
