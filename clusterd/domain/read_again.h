// Reads a domain XML whose facts have been stored.
#pragma once

#include <string_view>

#include "clusterd/domain/domain.h"

namespace clusterd::domain {

// Like read(), but it keeps the signatures and the settings of `stored`, which take most of the
// time, if that has them and all other facts are the same.
[[nodiscard]] Reading read_again(std::string_view xml, std::string_view vm,
                                 const DomainFacts& stored);

}  // namespace clusterd::domain
