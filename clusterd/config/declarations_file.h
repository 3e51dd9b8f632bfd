// Loads the YAML files of `clusterctl apply -f` and `clusterctl plan -f`.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/config/config_error.h"
#include "clusterd/config/yaml_value.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd::config {

// Returns the output of a fence agent's `metadata` action.
using AgentMetadata = std::function<Result<std::string>(const std::string& agent)>;

struct LoadedDeclarations {
  Declarations declarations;  // partial if there are errors; empty past a limit (input_limits.h)
  Places places;
  std::map<Digest, std::string> domain_files;  // the file of each Declarations::domain_xml
  ConfigErrors errors;
};

// The help text of an option that takes the `paths` of load_declarations().
inline constexpr const char* kDeclarationPathsHelp =
    "YAML file, directory tree of YAML files, or - for standard input (repeatable)";

// Loads files, directory trees (input_files.h) and, for "-", standard input. Never throws: the
// errors of the result are sorted by their position. `metadata` is called once for each agent;
// if it is empty, the options of fence devices are not checked. With Purpose::plan, a VM may omit
// its domain, and its UUID is then nil. A VM with `disks` needs generate_domains() afterwards.
[[nodiscard]] LoadedDeclarations load_declarations(const std::set<std::string>& paths,
                                                   const AgentMetadata& metadata,
                                                   Purpose purpose = Purpose::apply);
// Loads a single path in the same way.
[[nodiscard]] LoadedDeclarations load_declarations(const std::string& path,
                                                   const AgentMetadata& metadata,
                                                   Purpose purpose = Purpose::apply);

// Returns the stored configuration, which must outlive the loading, or null if it is not available.
using StoredConfiguration = std::function<const Configuration*()>;

// Like load_declarations(), but faster for the domain XML that is stored already. It calls `stored`
// at most once, and only for more domains than an excerpt can have (plan_excerpt.h).
[[nodiscard]] LoadedDeclarations reload_declarations(const std::set<std::string>& paths,
                                                     const AgentMetadata& metadata,
                                                     const StoredConfiguration& stored);

// Reads the declarations in `text`, for which errors name `origin`. It opens no file, so the VMs
// have no domain.
[[nodiscard]] LoadedDeclarations parse_declarations(const std::string& origin,
                                                    const std::string& text);

// Returns the position of a Finding's path, or else of the nearest enclosing object. Returns
// nullopt if no file declares either.
[[nodiscard]] std::optional<Place> find_place(const Places& places, std::string path);

}  // namespace clusterd::config
