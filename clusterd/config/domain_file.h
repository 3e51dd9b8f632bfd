// Validates a libvirt domain XML and extracts the facts that the scheduler needs.
#pragma once

#include <optional>
#include <string>

#include "clusterd/config/config_error.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd::config {

// Returns the facts of the domain that is declared as `vm`, or nullopt after appending every error
// with its position in `file`. The domain needs a UUID, and each interface needs a MAC address,
// because libvirt would otherwise generate new ones at every start. The `stored` facts of the VM,
// if any, only save time.
[[nodiscard]] std::optional<DomainFacts> read_domain(const std::string& file,
                                                     const std::string& xml, const std::string& vm,
                                                     ConfigErrors& errors,
                                                     const DomainFacts* stored = nullptr);

}  // namespace clusterd::config
