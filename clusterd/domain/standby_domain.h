// Builds the domain of a standby VM from the XML that another site has sent.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/config/sites.h"

namespace clusterd::domain {

struct StandbyDomain {
  std::string xml;
  std::vector<Notice> problems;   // the XML must not be used if there are any
  std::set<std::string> omitted;  // see FilteredDomain::dropped
  std::set<std::string> files;    // the paths that it names, other than disks and firmware
};

// Returns a new domain with the disks and networks that `plan` maps. It has passed filter_domain(),
// and names no resource of the host except those that `site` allows and the distribution's
// firmware images. Accepts any input.
[[nodiscard]] StandbyDomain standby_domain(const std::string& vm, const std::string& xml,
                                           const RecoveryPlan& plan, const Site& site);

}  // namespace clusterd::domain
