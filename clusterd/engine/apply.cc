#include "clusterd/engine/apply.h"

#include <algorithm>

#include "clusterd/base/archive.h"
#include "clusterd/base/assert.h"
#include "clusterd/base/overloaded.h"
#include "clusterd/engine/apply_detail.h"

namespace clusterd {

using namespace apply_detail;

namespace {

// Replicated time moves by what the sender believed, never back and never far (R15): a wrong
// stamp costs at most a minute. Only a cold start may jump, since nobody's time went on.
void move_time(ClusterState& state, const Message& message) {
  static constexpr Duration kStep{60000};
  const auto* activate = std::get_if<Activate>(&message.body);
  const bool may_jump = activate != nullptr && activate->cold;
  ClusterTime stamp = message.stamp;
  if (!may_jump) stamp = std::min(stamp, state.time + kStep);
  state.time = std::max(state.time, stamp);
}

bool epoch_fits(const ClusterState& state, const Message& message) {
  return std::holds_alternative<Activate>(message.body) ||
         message.epoch == state.position.epoch;
}

Digest chain(Digest before, Digest entry) {
  Hasher hasher;
  write(hasher, before);
  write(hasher, entry);
  return hasher.digest();
}

// Who asked for this, and why; empty unless it is an operator's order.
struct Author {
  std::string name;
  std::string reason;
};
Author author_of(const Body& body) {
  return std::visit(
      [](const auto& what) {
        Author author;
        if constexpr (requires { what.by; }) {
          author.name = what.by;
          if constexpr (requires { what.reason; }) author.reason = what.reason;
        }
        return author;
      },
      body);
}

// The trail of what people did: every order has its event, also one that is refused.
void note_author(ClusterState& state, const LogEntry& entry, std::uint64_t first,
                 const std::string& refusal) {
  const Author author = author_of(entry.message.body);
  if (author.name.empty()) return;
  if (!refusal.empty()) {
    record(state, EventKind::order, std::nullopt, std::nullopt, "an order is refused: " + refusal);
  }
  const auto order = state.history.lower_bound(first);
  for (auto told = order; told != state.history.end(); ++told) {
    HistoryEvent& event = state.history[told->first];
    event.by = author.name + " on " + node_name(state, entry.sender);
    if (told == order && !author.reason.empty()) event.text += ": " + author.reason;
  }
}

}  // namespace

Applied apply(ClusterState& state, const LogEntry& entry) {
  CLUSTERD_ASSERT(is_log_entry(entry.message.body));
  state.position.index = state.position.index.next();
  state.position.chain = chain(state.position.chain, entry.digest);
  move_time(state, entry.message);
  if (!epoch_fits(state, entry.message)) return {"planned in another epoch"};
  // An entry is judged by who is lost when it counts; a new view may have him back.
  if (!std::holds_alternative<Activate>(entry.message.body)) expire_departures(state);

  Entry context{state, entry.sender, entry.message,
                OpId{state.position.epoch, state.position.index}, {}};
  Applied applied;
  const std::uint64_t first = state.next_event;
  applied.refusal =
      std::visit(overloaded{[](const Hello&) { return std::string("not a log entry"); },
                            [](const Ack&) { return std::string("not a log entry"); },
                            [](const Snapshot&) { return std::string("not a log entry"); },
                            [](const Ping&) { return std::string("not a log entry"); },
                            [](const CopyProgress&) { return std::string("not a log entry"); },
                            [&](const auto& body) { return on(context, body); }},
                 entry.message.body);
  applied.note = std::move(context.note);
  note_author(state, entry, first, applied.refusal);
  settle_failovers(state);
  return applied;
}

namespace apply_detail {

HistoryEvent& record(ClusterState& state, EventKind kind, std::optional<NodeId> node,
                     std::optional<VmId> vm, std::string text) {
  const std::uint64_t sequence = state.next_event++;
  state.history.keep_newest(kHistoryLimit - 1);
  HistoryEvent& event = state.history[sequence];
  event.sequence = sequence;
  event.at = state.time;
  event.kind = kind;
  event.node = node;
  event.vm = vm;
  event.text = std::move(text);
  return event;
}

void demand_durable(ClusterState& state) { state.durable_floor = state.position.index; }

std::string on(Entry&, const Mark&) { return {}; }

std::string on(Entry&, const Advance&) { return {}; }

}  // namespace apply_detail
}  // namespace clusterd
