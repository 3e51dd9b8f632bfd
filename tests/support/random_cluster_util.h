// Helpers that the source files of RandomCluster share.
#pragma once

#include <cstdint>
#include <iterator>
#include <string>

#include "clusterd/base/prng.h"

namespace clusterd::test {

inline std::string node_of(std::uint64_t n) {
  return "n" + std::to_string(n);
}

// Returns an iterator to a random element. The container must not be empty.
template <class Map>
auto any_of(Prng& prng, Map& map) {
  return std::next(map.begin(), static_cast<std::ptrdiff_t>(prng.below(map.size())));
}

}  // namespace clusterd::test
