// Validates domain XML against the RELAX NG schema that libvirt installs. libvirt ignores what it
// does not know, and reports an invalid value only at the next start, which may be a failover.
#pragma once

#include <string>
#include <vector>

#include "clusterd/config/declarations_file.h"

namespace clusterd::ctl {

inline constexpr const char* kDomainSchema = "/usr/share/libvirt/schemas/domain.rng";
inline constexpr const char* kSkipSchemaHelp = "Do not check domain XML against libvirt's schema";

// Appends an error to `loaded.errors` for each element of a loaded domain that the schema rejects.
// Returns a warning if there are domains and the schema cannot be read. Does not use the network,
// and rejects a document type declaration, so no entity is ever expanded.
[[nodiscard]] std::vector<Finding> check_domain_schema(config::LoadedDeclarations& loaded,
                                                       const std::string& schema = kDomainSchema);

// The same for the domains whose XML is not in `stored`. It removes the others from
// `loaded.domain_files`. The schema takes longer than all other work for a VM.
[[nodiscard]] std::vector<Finding> check_changed_domains(config::LoadedDeclarations& loaded,
                                                         const Configuration& stored);

}  // namespace clusterd::ctl
