// Filters the domain XML of a restore point, which anyone with the repository's password can forge.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/domain/restored_domain.h"

namespace clusterd::domain {

// The resources of the host that a restored VM may use, besides the sources of its adaptation.
struct PointAllowance {
  std::string original;           // the declared XML of the VM that is copied; empty: none
  std::set<std::string> bridges;  // the operator has allowed these bridges and libvirt networks
  // The targets that the point's writable disks have in `original`, by their own.
  std::map<std::string, std::string> targets{};
};

struct PointDomain {
  std::string xml;
  std::vector<Notice> problems;   // the XML must not be used if there are any
  std::set<std::string> dropped;  // see FilteredDomain
};

// Returns the input of adapt_domain() for the VM `vm`. Its disks, networks, boot files and secrets
// are those of the original or of the operator, and never come from `xml`. The UEFI variables and
// the TPM state are at libvirt's default paths. Accepts any input.
[[nodiscard]] PointDomain point_domain(const std::string& vm, const std::string& xml,
                                       const DomainAdaptation& adaptation,
                                       const PointAllowance& allowance);

}  // namespace clusterd::domain
