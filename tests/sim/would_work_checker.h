// Compares every failover to a site with the result that `site check` had when it was ordered
// (V12). A difference is a violation, unless something has happened that the check could not know.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/api/control.h"
#include "tests/sim/queue.h"

namespace clusterd {
struct ClusterState;
}

namespace clusterd::sim {

class SimNode;
class SimSite;

struct SimFailoverCounts {
  std::size_t worked = 0;   // and the check had passed
  std::size_t failed = 0;   // and the check had not passed
  std::size_t excused = 0;  // a fault or another command has changed the result

  SimFailoverCounts& operator+=(const SimFailoverCounts& other) {
    worked += other.worked;
    failed += other.failed;
    excused += other.excused;
    return *this;
  }
};

class WouldWorkChecker {
 public:
  explicit WouldWorkChecker(SimSite& site) : site_(site) {}

  // Follows the failover that `client` has just ordered on `via`, an active node of the standby.
  // `findings` are those of `site check` on that node.
  void follow(const SimNode& via, const SiteCommand& request, ClientId client,
              std::vector<Notice> findings);
  // Counts the failovers whose result is known by now, and reports a violation to the site's
  // checkers. It also runs by itself once a second while there is a failover to follow.
  void examine();
  [[nodiscard]] const SimFailoverCounts& counts() const { return counts_; }

 private:
  struct Failover {
    std::string plan;
    const SimNode* via = nullptr;
    std::uint32_t process = 0;  // of that node's daemon
    ClientId client;
    SimTime ordered{0};
    std::vector<Notice> findings;
    Digest circumstances;
    std::optional<OpId> earlier;  // the last operation that had ended before the order
    bool chooses_point = false;   // the check only predicts the default choice
    bool excused = false;
  };
  enum class Progress : std::uint8_t { open, worked, failed, overtaken, unconfirmed };

  void examine_later();
  [[nodiscard]] bool has_fault(const Failover& failover, const ClusterState& state) const;
  [[nodiscard]] Progress await_claim(Failover& failover) const;
  [[nodiscard]] Progress await_end(Failover& failover, const ClusterState& state) const;
  // Returns whether the failover has been concluded.
  bool conclude(Failover& failover);

  SimSite& site_;
  std::vector<Failover> open_;
  bool is_scheduled_ = false;
  SimFailoverCounts counts_;
};

// Returns whether a VM that its home site wants to run has stayed off because of an earlier command
// at the recovery site. The failover then reports success, but has not worked. `state` is a replica
// of the site, and has the plan.
[[nodiscard]] bool has_left_vm_off(const SimSite& site, const ClusterState& state,
                                   const std::string& name);

}  // namespace clusterd::sim
