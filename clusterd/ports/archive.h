// Archive: the older history events, which the replicated state no longer holds, on the local disk.
//
// Both calls block on the disk. Any thread except the main loop's may call them.
#pragma once

#include <cstdint>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/api/history_line.h"

namespace clusterd {

class Archive {
 public:
  virtual ~Archive() = default;

  // Stores `lines`, which are in order and not empty, as the newest events. Stored events from the
  // first line's sequence number on are deleted: they belong to a state that has since been
  // replaced. Fails if the disk cannot be written.
  [[nodiscard]] virtual Status store(const std::vector<HistoryLine>& lines) = 0;

  // Returns the matching events with a sequence number below `end`, oldest first; wanted.limit() +
  // 1 of them if there are more than requested. Fails if the disk cannot be read.
  [[nodiscard]] virtual Result<std::vector<HistoryLine>> find(const GetHistory& wanted,
                                                              std::uint64_t end) = 0;
};

}  // namespace clusterd
