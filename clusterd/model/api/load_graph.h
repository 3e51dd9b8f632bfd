// The load of the last hour, as the graphs of the console show it
// (docs/design/console.md#load-graphs).
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd {

inline constexpr Duration kGraphStep{30'000};
inline constexpr std::size_t kGraphSteps = 120;

// The units are thousandths of a processor, bytes of memory, and otherwise bytes per second.
enum class LoadMetric : std::uint8_t { cpu, memory, disk_read, disk_written, received, sent };
inline constexpr std::size_t kLoadMetrics = 6;

// Selects the load that one node has recorded. The nodes need not agree on the time of day.
struct LoadQuery {
  std::optional<VmId> vm;  // nullopt: the host
  Duration elapsed{0};     // of the last step, which is still in progress

  CLUSTERD_FIELDS(s.vm, s.elapsed);
};

// The average of each metric in each step, the oldest first. It is nullopt if it was not measured.
struct LoadCurves {
  using Curve = std::vector<std::optional<std::uint64_t>>;
  std::vector<Curve> curves = std::vector<Curve>(kLoadMetrics, Curve(kGraphSteps));

  [[nodiscard]] const Curve& operator[](LoadMetric metric) const {
    return curves.at(static_cast<std::size_t>(metric));
  }

  // Adds what another node has recorded of the same VM, and ignores values beyond the own size.
  // During a migration both nodes have a value, of which the higher one is that of the guest.
  void merge(const LoadCurves& other) {
    for (std::size_t m = 0; m < std::min(curves.size(), other.curves.size()); ++m) {
      for (std::size_t i = 0; i < std::min(curves[m].size(), other.curves[m].size()); ++i) {
        curves[m][i] = std::max(curves[m][i], other.curves[m][i]);
      }
    }
  }

  CLUSTERD_FIELDS(s.curves);
};

struct LoadGraph {
  ClusterTime start;  // of the first step
  // The size of the host or VM, in processors and bytes. It is 0 if unknown.
  std::uint32_t cpus = 0;
  std::uint64_t memory = 0;
  LoadCurves load;
  std::map<std::string, Notice> missing;  // the nodes whose records could not be read, and why
};

}  // namespace clusterd
