// Creates the credentials of a pairing for tests.
#pragma once

#include <chrono>
#include <ctime>
#include <string>

#include "clusterd/site/pairing/certificates.h"
#include "tests/support/catch.h"

namespace clusterd::test {

// The certificates are valid between these offsets from now.
inline site::Pairing pair_sites(const std::string& first, const std::string& second,
                                Duration from = std::chrono::hours(-1),
                                Duration until = std::chrono::hours(1)) {
  const ClusterTime now{std::int64_t{std::time(nullptr)} * 1000};
  auto made = site::create_pairing(first, second, now + from, now + until);
  REQUIRE(made.ok());
  return std::move(made).value();
}

}  // namespace clusterd::test
