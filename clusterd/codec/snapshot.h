// A snapshot is an encoded ClusterState with its feature level and a checksum. It is stored on disk
// and sent to joining nodes.
#pragma once

#include <string>
#include <string_view>
#include <variant>

#include "clusterd/codec/wire.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the snapshot of `state`. Display texts and notices are shortened as far as necessary to
// stay within model/limits.h, which does not change the state digest. If that is not enough, the
// result is too long for decode_state().
[[nodiscard]] std::string encode_state(const ClusterState& state);
// Decodes and validates a snapshot. `known` is the highest feature level to accept.
[[nodiscard]] std::variant<ClusterState, WireError> decode_state(
    std::string_view bytes, std::uint32_t known = kFeatureLevel);

}  // namespace clusterd
