// A request or a reply of the data protocol between sites. An accepted part stays within its disks.
// The target also tries it with a correct checksum, which random input would never have.
// runs: 20000
#include "clusterd/base/assert.h"
#include "clusterd/site/delta/data_protocol.h"
#include "tests/fuzz/support/fuzz.h"

using namespace clusterd;

namespace {

void check_part(const site::PutPart& put) {
  const auto data = site::unpack_part(put.part, put.manifest.disks);
  CLUSTERD_ASSERT(data.ok() && data.value().size() <= site::kMaxPartData);
  std::uint64_t length = 0;
  for (const site::DeltaExtent& extent : put.part.extents) {
    CLUSTERD_ASSERT(extent.disk < put.manifest.disks.size());
    const std::uint64_t size = std::next(put.manifest.disks.begin(), extent.disk)->second;
    CLUSTERD_ASSERT(extent.offset < size && extent.length <= size - extent.offset);
    if (!extent.zeros) length += extent.length;
  }
  CLUSTERD_ASSERT(length == data.value().size());
}

}  // namespace

void fuzz_one(std::string_view input) {
  const auto reply = site::decode_data_reply(input);
  CLUSTERD_ASSERT(!reply || site::encode_data_reply(reply.value()) == input);
  const bool is_rejected = site::screen_data_request(input).has_value();
  auto decoded = site::decode_data_request(input);
  CLUSTERD_ASSERT(decoded || is_rejected);
  if (!decoded) return;
  site::DataRequest request = std::move(decoded).value();
  CLUSTERD_ASSERT(site::encode_data_request(request) == input);
  auto* put = std::get_if<site::PutPart>(&request.action);
  if (put == nullptr) return;
  site::seal_part(put->part);
  if (!site::screen_data_request(site::encode_data_request(request))) check_part(*put);
}
