// Groups and ranks what the translation of a CIB has left out.
#pragma once

#include <vector>

#include "clusterd/ctl/import/pacemaker_cib.h"

namespace clusterd::ctl::pacemaker {

struct OmissionGroup {
  bool blocks = false;        // the cut-over is unsafe, or leaves something unprotected
  Notice heading;             // import_blocker or import_review
  std::vector<Notice> items;  // import_omitted, in the order of the CIB
};

// Puts each omission into one group, and returns the groups that are not empty, the most serious
// first. `file` is the name of the CIB.
[[nodiscard]] std::vector<OmissionGroup> rank_omissions(const Cib& cib, const std::string& file);

}  // namespace clusterd::ctl::pacemaker
