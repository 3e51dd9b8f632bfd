// DefinitionQueue decides when libvirt validates the XML of each VM, and keeps the results
// (docs/design/devices.md#forecasts). It reads no clock and starts no thread.
//
// A validation takes about 40 ms and depends only on the installed software. They therefore run one
// at a time, and are not repeated periodically. A node's conclusion about a VM must not wait for
// thousands of them, so a definition passes with ResourceResult::validating until its turn.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "clusterd/model/vm/readiness.h"

namespace clusterd::readiness {

struct Validation {
  enum class Kind : std::uint8_t {
    accepted,
    rejected,
    unavailable,  // libvirt cannot be reached
    interrupted,  // the connection was lost during the call, so libvirt may have crashed
  };
  Kind kind = Kind::accepted;
  std::string detail{};
};

class DefinitionQueue {
 public:
  // A request is answered after this time at the latest, if necessary with the previous result.
  static constexpr Duration kReplyTimeout{1000};

  struct Hooks {
    // Begins a validation, after which finish() must be called. It must not call this object.
    std::function<void(const std::string& name, const DomainDefinition&)> start;
    std::function<void(Digest, const ResourceResult&)> report;
  };

  explicit DefinitionQueue(Hooks hooks) : hooks_(std::move(hooks)) {}

  // Implements ResourceChecker::check() for the needs that have a definition, and removes them from
  // `request`. A definition that libvirt has accepted is validated again only if it is in
  // `request.revalidate`. It then passes with ResourceResult::validating until its turn.
  void take(CheckResources& request, Instant now);
  // Queues all definitions, because libvirt has restarted or software was `installed`. Only the
  // latter repeats those that libvirt did not survive. Only changed results are reported.
  void repeat_all(bool installed);
  void finish(const Validation& validation, Instant now);
  // Starts the next validation, and replies to overdue requests. Returns when it must be called
  // again, unless only another call can cause work.
  [[nodiscard]] std::optional<Instant> advance(Instant now);

 private:
  struct Entry {
    std::string name;
    DomainDefinition definition;
    ResourceResult result{.validating = true};
    bool validated = false;
    bool queued = false;
    int interruptions = 0;  // since its last result

    [[nodiscard]] bool is_abandoned() const { return interruptions >= 2; }
  };

  const Hooks hooks_;
  std::map<Digest, Entry> entries_;
  std::deque<Digest> queue_;
  std::optional<Digest> running_;
  std::set<Digest> unanswered_;  // a subset of entries_
  Instant answer_at_;
  Instant paused_until_;
  Duration interruption_pause_ = kResourceCheckInterval;
};

}  // namespace clusterd::readiness
