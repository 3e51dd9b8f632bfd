// The content of /proc/drbd. A copy must never appear up to date or primary without that word.
// runs: 40000
#include "clusterd/base/assert.h"
#include "clusterd/base/text.h"
#include "resource-agents/drbd/proc_status.h"
#include "tests/fuzz/support/fuzz.h"

using namespace clusterd;

void fuzz_one(std::string_view input) {
  const auto states = drbd::parse_proc_status(input);
  if (!states) {
    CLUSTERD_ASSERT(is_utf8(states.error().message) && !has_control(states.error().message));
    return;
  }
  const auto has = [&](const char* word) { return input.find(word) != std::string_view::npos; };
  for (const auto& [minor, facts] : states.value()) {
    CLUSTERD_ASSERT(facts.disk != MirrorDisk::up_to_date || has(" ds:UpToDate/"));
    CLUSTERD_ASSERT(!facts.primary || has(" ro:Primary/"));
  }
}
