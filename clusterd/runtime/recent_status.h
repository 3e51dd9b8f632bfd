// Shares one status among the pages that are requested at about the same time. Every page has the
// headline of the cluster, which depends on all VMs.
#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/runtime/reports.h"

namespace clusterd {

class RecentStatus {
 public:
  // What is not in the log, such as the age of a replica, is at most this much older.
  static constexpr Duration kLifetime{1000};
  static constexpr std::size_t kMaxReaders = 16;  // with different bindings

  // Returns how long the status of so many VMs is shared in spite of new log entries.
  [[nodiscard]] static Duration lag(std::size_t vms);

  // Returns reports.status(), or an earlier result for the same membership, configuration and
  // `bindings`, which are those of `reports`.
  [[nodiscard]] std::shared_ptr<const StatusReport> get(const Reports& reports,
                                                        const Bindings& bindings);
  [[nodiscard]] bool empty() const { return kept_.empty(); }
  void clear() { kept_.clear(); }

 private:
  struct Basis {
    Epoch epoch;
    ConfigVersion version;
    bool quorate = false;
    bool active = false;
    bool ring_stalled = false;
    FlatSet<NodeId> group;
    FlatSet<NodeId> unconfirmed;
    std::optional<Notice> waiting;
    std::vector<Notice> alarms;
    friend bool operator==(const Basis&, const Basis&) = default;
  };

  Basis basis_;
  std::pair<Position, ClusterTime> last_entry_;
  ClusterTime since_;
  std::map<std::string, std::shared_ptr<const StatusReport>> kept_;  // by the encoded bindings
};

}  // namespace clusterd
