// The power pre-check (R18). When all links to a member fail, its power status is queried before
// Corosync has removed it. A query changes nothing, so it needs no intent in the log. Two "off"
// results from one fencing level, kOffInterval apart, replace fencing in the view that loses the
// member. A node that has lost its power then fails over without waiting for a fence.
#pragma once

#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class PowerPrecheck {
 public:
  void on(StepContext& context, const PeersSilent& event);
  // Returns false if the event is not the reply to a query of a pre-check.
  [[nodiscard]] bool on(StepContext& context, const PowerOperationEnded& event);
  // Begins, continues and ends pre-checks, and proposes their results.
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.silent_, s.checks_);

 private:
  struct Scheduled {
    Instant at;

    CLUSTERD_FIELDS(s.at);
  };

  struct Querying {
    OpId op;
    Instant since;

    CLUSTERD_FIELDS(s.op, s.since);
  };

  // A device reported "on": the host runs, and only its links have failed.
  using PoweredOn = std::monostate;

  struct ConfirmedOff {
    std::vector<std::string> devices;
    Instant at;
    Epoch reported_in;

    CLUSTERD_FIELDS(s.devices, s.at, s.reported_in);
  };

  struct Check {
    BootId boot;
    std::size_t level = 0;
    std::optional<Instant> first_off;  // when this level first reported "off"
    std::variant<Scheduled, Querying, PoweredOn, ConfirmedOff> phase;

    CLUSTERD_FIELDS(s.boot, s.level, s.first_off, s.phase);
  };

  [[nodiscard]] bool is_responsible(const StepContext& context) const;
  void end_obsolete_checks(StepContext& context);
  void begin_checks(StepContext& context, const FlatSet<NodeId>& silent);
  static void query_if_due(StepContext& context, NodeId node, Check& check);
  static void report_if_lost(StepContext& context, NodeId node, Check& check);

  FlatSet<NodeId> silent_;  // nodes to which all links are down
  std::map<NodeId, Check> checks_;
};

}  // namespace clusterd
