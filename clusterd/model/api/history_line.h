// A history event in its JSON form, with the keys by which queries filter it.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "clusterd/base/time.h"

namespace clusterd {

struct HistoryLine {
  std::uint64_t sequence = 0;
  ClusterTime at;
  std::string vm;    // the name at the time of the encoding; empty if the event concerns no VM
  std::string node;  // likewise
  std::string json;  // an event as docs/reference/api.md describes it

  friend bool operator==(const HistoryLine&, const HistoryLine&) = default;
};

struct HistoryLines {
  std::vector<HistoryLine> lines;  // oldest first
  bool more = false;               // further events match
};

}  // namespace clusterd
