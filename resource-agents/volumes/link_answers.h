// Finds how this host and its libvirt networks are attached to the networks of mirrors (R44).
#pragma once

#include <map>
#include <set>
#include <string>

#include "clusterd/model/api/inquiry.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::volumes {

// Returns the value of Answers::links. What the kernel or libvirt does not report is left out, and
// so counts as not checked. It can block.
[[nodiscard]] std::map<std::string, LinkAnswer> find_links(libvirt::Session& session,
                                                           const std::set<std::string>& addresses);

}  // namespace clusterd::volumes
