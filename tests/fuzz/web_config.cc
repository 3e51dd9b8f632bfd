// The file with the TLS settings and passwords of the two HTTP servers.
// runs: 10000
#include "clusterd/config/web_config.h"

#include <tuple>

#include "clusterd/base/assert.h"
#include "tests/fuzz/support/fuzz.h"
#include "tests/fuzz/support/memory_file.h"
#include "tests/fuzz/support/text_checks.h"

using namespace clusterd;

void fuzz_one(std::string_view input) {
  static fuzz::MemoryFile file(200);
  file.write(input);
  config::ConfigErrors errors;
  const WebAccess access = config::load_web_config(file.path(), errors);
  fuzz::check_errors(errors, file.path(), input);
  if (!errors.empty()) return;
  // An incomplete TLS configuration must not be accepted.
  CLUSTERD_ASSERT(access.tls.certificates.empty() == access.tls.key.empty());
  for (const auto& [name, hash] : access.users) CLUSTERD_ASSERT(hash.size() == 60);
  file.write(std::string(input) + "\nno-such-key: 1\n");
  std::ignore = config::load_web_config(file.path(), errors);
  CLUSTERD_ASSERT(!errors.empty());
}
