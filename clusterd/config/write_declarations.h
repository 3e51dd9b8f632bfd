// Exports the stored configuration as files that load_declarations() reads back unchanged, for
// backups and version control.
//
// Values that equal their defaults are omitted. A health `preset` is exported as the values that it
// selected. Secrets are exported as they are stored: as the names of their files.
#pragma once

#include <map>
#include <set>
#include <string>

#include "clusterd/model/config/declarations.h"

namespace clusterd::config {

// The part of the configuration that cluster.yaml receives.
struct ExportScope {
  std::string section;          // such as "vms"; empty: all sections
  std::set<std::string> names;  // the objects of that section; empty: all
};

// Returns the text of each file by its relative path: cluster.yaml, and domains/VM.xml with the
// stored XML of each VM in the scope, unless that is generated. Before writing the files, the
// caller must verify the VM names with is_name(), because they are part of the paths.
[[nodiscard]] std::map<std::string, std::string> write_declarations(const Configuration& config,
                                                                    const ExportScope& scope = {});

// Returns the YAML that a restore point stores: the VMs with their profiles, resources and
// repositories. Each VM refers to the file domain.xml.
[[nodiscard]] std::string write_vm_declaration(const Declarations& declarations);

}  // namespace clusterd::config
