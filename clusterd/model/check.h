// Check: what is wrong with a configuration as a whole. The one implementation, used by
// clusterctl with line numbers and by apply on what arrives.
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/declarations.h"

namespace clusterd {

enum class Severity : std::uint8_t { error, warning };

// Identifies a finding for programs and tests.
enum class FindingCode : std::uint8_t {
  unspecified,
  shared_power_target,  // fencing one node would power off another node
  secret_in_options,    // a fence option holds a credential
  limit_exceeded,       // a daemon could not read the resulting state
};

struct Finding {
  std::string path;  // "vms.web1.placement.prefer.nodes[0]": where it was said
  std::string message;
  Severity severity = Severity::error;
  FindingCode code = FindingCode::unspecified;
  std::vector<std::string> related = {};  // paths of other declarations that cause the finding
};

// The message about a VM without a domain, which may follow from an error in the files.
inline constexpr const char* kNoDomainXml = "its domain XML is missing";

// What it is for: a plan starts nothing, so that a VM with a size of its own needs no XML.
enum class Purpose : std::uint8_t { apply, plan };

// All findings, in the order of their paths. Pure and total.
[[nodiscard]] std::vector<Finding> check(const Configuration& config,
                                         Purpose purpose = Purpose::apply);

}  // namespace clusterd
