#include "clusterd/adapters/host/sleep.h"

#include <algorithm>
#include <fstream>
#include <string>

#include "clusterd/adapters/host/systemd_units.h"

namespace clusterd::host {

bool may_sleep(const std::string& root) {
  std::ifstream kernel(root + "/sys/power/state");
  std::string state;
  if (kernel && !(kernel >> state)) return false;
  const auto units = {"sleep.target", "suspend.target", "hibernate.target", "hybrid-sleep.target",
                      "suspend-then-hibernate.target"};
  return !std::all_of(units.begin(), units.end(),
                      [&](const char* unit) { return is_unit_masked(unit, root); });
}

}  // namespace clusterd::host
