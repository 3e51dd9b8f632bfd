#include "clusterd/model/data/backup_comparison.h"

namespace clusterd {

bool is_comparison_due(const ComparisonSchedule& schedule, const ComparedPoint& parent,
                       ClusterTime now, std::uint64_t segment) {
  if (schedule.rotation <= Duration(0)) return false;
  const bool continues = schedule.previous_parent == parent.id;
  const ClusterTime since = continues ? schedule.previous : parent.time;
  if ((parent.had_difference && !continues) || now <= since) return true;
  // The multiples of the golden ratio spread any range of segments evenly over the rotation. Each
  // backup thus samples the whole disk. Source: D. Knuth, TAOCP volume 3, section 6.4.
  constexpr std::uint64_t kGoldenRatio = 0x9E3779B97F4A7C15;
  const double fraction = static_cast<double>(segment * kGoldenRatio) / 0x1p64;
  const auto rotation = static_cast<std::uint64_t>(schedule.rotation.count());
  const auto phase = static_cast<std::uint64_t>(fraction * static_cast<double>(rotation));
  const auto turn = [&](ClusterTime time) {
    return (static_cast<std::uint64_t>(time.ms) + phase) / rotation;
  };
  return turn(since) != turn(now);
}

bool has_unreported_difference(const ComparisonSchedule& schedule, const ComparedPoint& parent) {
  return parent.had_difference && parent.time > schedule.previous;
}

}  // namespace clusterd
