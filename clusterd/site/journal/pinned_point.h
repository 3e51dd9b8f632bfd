// PinnedPoint: a recovery point that a test reads. While a copy of it exists, no delta is applied
// to the VM's replica disks, except by an activation, which waits only briefly.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/site/journal/delta_range.h"
#include "resource-agents/block/image/disk_image.h"

namespace clusterd::site {

struct PinnedPoint {
  ClusterTime time;
  std::string xml;          // with which a failover would start the VM; empty: the declared one
  PackedFirmware firmware;  // unpacked, it can be far larger
  std::map<std::string, block::DiskImage> images;  // the replica disks, by target; read only
  // By target, the size at the point. The image may be smaller or larger.
  std::map<std::string, std::uint64_t> sizes;
  std::map<std::string, std::string> ids;  // by target, the name of the disk in `deltas`
  // DeltaRange::apply() turns overlays of `images`, with these sizes, into the point.
  DeltaRange deltas;
  std::shared_ptr<void> pin;
};

}  // namespace clusterd::site
