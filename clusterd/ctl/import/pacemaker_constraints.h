// Reduces the groups and constraints of a CIB to relations between primitives and nodes.
#pragma once

#include "clusterd/ctl/import/pacemaker_cib.h"

namespace clusterd::ctl::pacemaker {

// An order in which `first` starts before `then`, or a colocation of `then` with `first`.
struct CibRelation {
  Element element;
  std::string first;
  std::string then;
  std::int64_t score = kInfinity;  // 0 in an optional order
};

struct CibLocation {
  Element element;
  std::string resource;
  std::map<std::string, std::int64_t> scores;  // by node
};

struct CibConstraints {
  std::vector<CibRelation> orders;
  std::vector<CibRelation> colocations;
  std::vector<CibLocation> locations;
};

// Expands groups, clones, tags, templates, sets, patterns and rules. Records each constraint that
// it cannot reduce as an omission in `cib`.
[[nodiscard]] CibConstraints read_constraints(Cib& cib);

}  // namespace clusterd::ctl::pacemaker
