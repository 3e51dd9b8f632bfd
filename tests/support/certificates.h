// Generates certificates at run time, because certificates in the repository would expire.
#pragma once

#include <string>

namespace clusterd::test {

struct Certified {  // PEM
  std::string certificate;
  std::string key;
};

// Returns a self-signed CA certificate.
[[nodiscard]] Certified make_ca();
// Returns a server and client certificate for 127.0.0.1.
[[nodiscard]] Certified make_certificate(const Certified& ca);

}  // namespace clusterd::test
