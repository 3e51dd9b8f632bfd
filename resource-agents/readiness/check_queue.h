// CheckQueue decides which checks may run, and which results are due. It reads no clock and starts
// no thread.
//
// A hung check cannot be cancelled, so it must not cause others to pile up behind it. Checks of one
// place, such as a directory, therefore run one at a time, and only a few places of one lane, such
// as a mount, run at once. The checks that wait for a hung one share its result.
//
// Every node checks the disks of all VMs, so a storage server would get a request for each pair of
// them in every round. A round therefore checks only a sample of such a lane, in rotation. Most
// faults affect a whole file system, so one changed result makes the queue check the rest.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/model/vm/readiness.h"

namespace clusterd::readiness {

class CheckQueue {
 public:
  static constexpr std::size_t kChecksPerLane = 4;
  // A sample has this many needs without a problem, and as many with one.
  static constexpr std::size_t kSampleSize = 64;

  struct Route {
    std::string lane;
    std::string place;
    bool is_sampled = false;  // a round need not check it
  };
  struct Hooks {
    std::function<Route(const Need&)> route;
    // Begins a check, after which finish() must be called. It must not call this object.
    std::function<void(Digest, const Need&)> start;
    std::function<void(Digest, const ResourceResult&)> report;
  };

  explicit CheckQueue(Hooks hooks) : hooks_(std::move(hooks)) {}

  // Implements ResourceChecker::check().
  void request(const CheckResources& request);
  // Queues all needs that `selected` returns true for. Only changed results are reported.
  void repeat(const std::function<bool(const Need&)>& selected);
  // Like repeat() for all needs, but of the sampled ones only those that have waited longest.
  void begin_round();
  void finish(Digest key, const ResourceResult& result);
  // Starts checks and reports timeouts. Returns when it must be called again, if a check is
  // running or due.
  [[nodiscard]] std::optional<Instant> advance(Instant now);

 private:
  struct Entry {
    Need need;
    std::optional<ResourceResult> reported{};  // nullopt: the next result is reported in any case
    bool queued = false;
    bool outdated = false;       // the running check began before the last request
    Route route{};               // of the latest check
    std::uint64_t sequence = 0;  // of the latest check, among those of all needs
    bool is_in_sample = false;   // a changed result calls for a check of the whole lane
  };
  struct Running {
    Digest key;
    Instant overdue_at;
  };
  struct Lane {
    std::map<std::string, Running> running;  // by place
    std::map<std::string, std::deque<Digest>> waiting;
    std::set<std::string> requested;  // the places of `waiting` that go first
  };

  void enqueue(Digest key, Entry& entry);
  void check_changed_lanes();
  void start_checks(const std::string& name, Lane& lane, Instant now);
  void report(Digest key, const ResourceResult& result);

  const Hooks hooks_;
  std::map<Digest, Entry> entries_;
  std::map<std::string, Lane> lanes_;
  std::map<Digest, Route> running_;
  std::set<std::string> changed_lanes_;
  std::uint64_t last_sequence_ = 0;
};

}  // namespace clusterd::readiness
