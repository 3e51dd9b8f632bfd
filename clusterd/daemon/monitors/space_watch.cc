#include "clusterd/daemon/monitors/space_watch.h"

#include <utility>
#include <vector>

#include "clusterd/notices/daemon.h"
#include "clusterd/notices/render.h"
#include "clusterd/os/free_space.h"
#include "clusterd/os/space_reserve.h"

namespace clusterd::node_daemon {
namespace {

constexpr Duration kSpaceInterval{5000};
constexpr Duration kThinPoolInterval{30000};

// A directory that is missing or unreadable has no shortage. Its writer reports such a fault.
std::map<std::string, std::string> find_shortages(const std::vector<std::string>& directories,
                                                  std::optional<std::uint64_t> min_free) {
  std::map<std::string, std::string> found;
  for (const std::string& directory : directories) {
    const auto space = measure_space(directory);
    const auto shortage = space ? describe_shortage(space.value(), min_free) : std::nullopt;
    if (shortage) found.emplace(mount_point_of(directory), *shortage);
  }
  return found;
}

// The higher limits after `was_full` keep a resumed recording from filling the file system again.
bool is_state_disk_full(const std::string& directory, bool was_full) {
  constexpr std::uint64_t kBytes = 16U << 20;
  constexpr std::uint64_t kInodes = 128;
  const std::uint64_t factor = was_full ? 3 : 1;
  const auto space = measure_space(directory);
  if (!space) return was_full;
  return space.value().size != 0 && space.value().lacks(factor * kBytes, factor * kInodes);
}

}  // namespace

SpaceWatch::SpaceWatch(Loop& loop, const config::NodeSettings& settings, Hooks hooks)
    : loop_(loop), settings_(settings), hooks_(std::move(hooks)) {
  check_own();
  check_others();
  check_thin_pools();
}

void SpaceWatch::check_own() {
  constexpr std::uint64_t kRunReserve = 8U << 20;  // it occupies memory
  const bool reserves = settings_.state_reserve != 0;
  // A compaction writes a new snapshot beside the old one, and a received one may be larger.
  const std::uint64_t state_bytes =
      reserves ? settings_.state_reserve + 2 * hooks_.snapshot_bytes() : 0;
  own_worker_.submit([this, state_bytes, run_bytes = reserves ? kRunReserve : 0,
                      state = settings_.state_dir, run = settings_.run_dir,
                      min_free = settings_.min_free_space, was_full = alarm_.has_value()] {
    Status reserved = SpaceReserve(state).resize(state_bytes);
    if (Status other = SpaceReserve(run).resize(run_bytes); reserved) reserved = other;
    return [this, problem = reserved ? std::string() : reserved.error().message,
            found = find_shortages({state, run}, min_free),
            full = is_state_disk_full(state, was_full)] {
      loop_.add_timer(kSpaceInterval, [this] { check_own(); });
      if (std::exchange(reserve_problem_, problem) != problem && !problem.empty()) {
        hooks_.warn("No disk space is reserved for a full file system: " + problem);
      }
      if (full && !alarm_) {
        alarm_ = notice::alarm_state_disk_full(settings_.state_dir);
        hooks_.warn(render(alarm_));
      }
      if (!full) alarm_.reset();
      own_ = found;
      publish();
      hooks_.on_measured();
    };
  });
}

void SpaceWatch::check_others() {
  // Corosync's connections to its clients are files in /dev/shm.
  const std::vector<std::string> directories{
      "/var/log", "/var/log/libvirt",    "/var/lib/libvirt",   "/var/lib/corosync",
      "/dev/shm", "/var/cache/clusterd", settings_.scratch_dir};
  others_worker_.submit([this, directories, min_free = settings_.min_free_space] {
    return [this, found = find_shortages(directories, min_free)] {
      loop_.add_timer(kSpaceInterval, [this] { check_others(); });
      others_ = found;
      publish();
    };
  });
}

// A pool may also hold a mirror or a file system, so all of them count.
void SpaceWatch::check_thin_pools() {
  others_worker_.submit([this] {
    return [this, status = read_thin_pools()] {
      loop_.add_timer(kThinPoolInterval, [this] { check_thin_pools(); });
      if (std::exchange(thin_pools_readable_, status.ok()) && !status) {
        hooks_.warn("Cannot measure the free space of the thin pools: " + status.error().message);
      }
      if (status) thin_pools_ = find_thin_pool_shortages(status.value(), settings_.min_free_space);
      publish();
    };
  });
}

void SpaceWatch::publish() {
  FaultsObserved observed{ConditionKind::disk_space, own_};
  observed.faults.insert(others_.begin(), others_.end());
  observed.faults.insert(thin_pools_.begin(), thin_pools_.end());
  if (std::exchange(posted_, observed) != observed) hooks_.post(std::move(observed));
}

}  // namespace clusterd::node_daemon
