// Reads a libvirt domain XML, declared or live, by libvirt's rules.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/model/config/declarations.h"

namespace clusterd::domain {

// A reason why clusterd or libvirt would reject the XML.
struct Problem {
  std::size_t offset = 0;  // in bytes, from the start of the XML
  std::string message;
};

struct Reading {
  DomainFacts facts;  // a part that has a problem keeps its default
  std::vector<Problem> problems;
};

// Returns the facts of a domain, and every problem. The domain needs a UUID, and each interface
// needs a MAC address, because libvirt would otherwise generate new ones at every start. If `vm` is
// not empty, the domain must have that name. Accepts any input, and does not check the schema.
[[nodiscard]] Reading read(std::string_view xml, std::string_view vm = {});

}  // namespace clusterd::domain
