// Lists of VM names by state and reason, for assets/group.html.
#pragma once

#include <cstddef>
#include <limits>
#include <string>
#include <vector>

#include "clusterd/model/api/report.h"
#include "clusterd/web/format.h"
#include "clusterd/web/view.h"

namespace clusterd::web {

// It points into the reports that it is given, which must outlive it.
class VmGroups {
 public:
  void add(const VmReport& vm);
  void add_undeclared(const std::string& name) { undeclared_.push_back(name); }

  // Returns whether the reason of a group is or includes `notice`.
  [[nodiscard]] bool quotes(const Notice& notice) const;
  // Returns an array with the undeclared VMs and at most `limit` groups, the worst state first.
  [[nodiscard]] Json view(std::size_t limit = std::numeric_limits<std::size_t>::max()) const;

 private:
  struct Group {
    Tone tone = Tone::ok;
    std::string label;
    VmStatus state = VmStatus::unknown;
    const Notice* reason = nullptr;
    std::vector<std::string> names{};
  };
  std::vector<Group> groups_;
  std::vector<std::string> undeclared_;
};

}  // namespace clusterd::web
