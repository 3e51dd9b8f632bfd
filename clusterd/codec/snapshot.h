// Snapshot: the whole ClusterState as bytes, with its feature level and a checksum; on disk and to
// joiners.
#pragma once

#include <string>
#include <string_view>
#include <variant>

#include "clusterd/codec/wire.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the snapshot of `state`. Prose is shortened as far as necessary to stay within
// limits::kText and limits::kSnapshot, which does not change the state digest. If that is not
// enough, the result is too long for decode_state().
[[nodiscard]] std::string encode_state(const ClusterState& state);
// `known`: the highest level that is understood.
[[nodiscard]] std::variant<ClusterState, WireError> decode_state(
    std::string_view bytes, std::uint32_t known = kFeatureLevel);

}  // namespace clusterd
