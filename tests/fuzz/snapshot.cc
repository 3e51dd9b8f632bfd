// An encoded cluster state, as it is sent to a joining node and stored on disk.
// runs: 10000
#include "clusterd/codec/snapshot.h"

#include "clusterd/base/assert.h"
#include "clusterd/base/serialize.h"
#include "clusterd/codec/validate.h"
#include "tests/fuzz/support/fuzz.h"
#include "tests/fuzz/support/notice_checks.h"
#include "tests/fuzz/support/text_checks.h"

using namespace clusterd;

namespace {

// A decoded state must be valid, renderable and canonically encoded.
void check_state(std::string_view bytes) {
  const auto decoded = decode_state(bytes);
  if (const auto* error = std::get_if<WireError>(&decoded)) fuzz::check_text(error->message());
  const auto* state = std::get_if<ClusterState>(&decoded);
  if (state == nullptr) return;
  CLUSTERD_ASSERT(!validate(*state));
  fuzz::check_notices(*state);
  CLUSTERD_ASSERT(encode_state(*state) == bytes);
}

}  // namespace

// The input is used unchanged, and as the body of a snapshot with a correct checksum.
void fuzz_one(std::string_view input) {
  check_state(input);
  StringSink sink;
  const std::string header = encode_state({}).substr(0, 6);
  sink.bytes(header.data(), header.size());
  write(sink, digest_of(input));
  sink.bytes(input.data(), input.size());
  check_state(std::move(sink).take());
}
