// A restore point, as `backup list` and the HTTP API show it.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/data/point_disks.h"

namespace clusterd {

// All sizes are in bytes.
struct RestorePointReport {
  std::string repository;  // its declared name, or else its location
  std::string id;
  std::string vm;
  std::string uuid;
  std::string name;  // empty unless an operator has named the point
  ClusterTime time;
  std::string consistency;
  std::uint64_t size = 0;
  PointDisks disks;
  std::uint64_t bytes_read = 0;
  std::uint64_t bytes_added = 0;
  std::string snapshot;
};

struct RestorePointList {
  std::vector<RestorePointReport> points;
};

}  // namespace clusterd
