#include "clusterd/adapters/corosync/view_pairing.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "clusterd/base/overloaded.h"

namespace clusterd::corosync {

namespace {

// CPG lags by a few changes at most, so older rings are never needed.
constexpr std::size_t kSnapshots = 16;

// Formats a ring id as Corosync's tools do.
std::string ring_text(RingId ring) {
  return fmt::format("{:x}.{:x}", ring.node, ring.sequence);
}

}  // namespace

void ViewPairing::group_changed(std::vector<GroupMember> members, FlatSet<NodeId> parted,
                                GroupChangeKind kind) {
  std::sort(members.begin(), members.end());
  stream_.push_back(GroupChange{std::move(members), std::move(parted), kind});
}

void ViewPairing::ring_changed(RingId ring, FlatSet<NodeId> nodes) {
  stream_.push_back(RingChange{ring, std::move(nodes)});
}

void ViewPairing::message(GroupMember sender, std::string bytes) {
  held_bytes_ += bytes.size();
  stream_.push_back(Message{sender, std::move(bytes)});
}

// A loss of quorum also marks the stored reports of earlier rings, so that none of them is later
// announced as quorate. A gain changes only the report of its own ring.
void ViewPairing::quorum_lost() {
  quorate_now_ = false;
  for (auto& snapshot : snapshots_) snapshot.facts.quorate = false;
}

void ViewPairing::quorum_known(QuorumSnapshot snapshot) {
  if (!snapshot.facts.quorate) quorum_lost();
  quorate_now_ = snapshot.facts.quorate;
  std::erase_if(snapshots_, [&](const auto& known) { return known.ring == snapshot.ring; });
  snapshots_.push_back(std::move(snapshot));
  if (snapshots_.size() > kSnapshots) snapshots_.pop_front();
}

bool ViewPairing::complete() const {
  return ring_ && !ring_due_ && std::binary_search(members_.begin(), members_.end(), self_);
}

const QuorumSnapshot* ViewPairing::snapshot_of(RingId ring) const {
  for (const auto& snapshot : snapshots_) {
    if (snapshot.ring == ring) return &snapshot;
  }
  return nullptr;
}

bool ViewPairing::superseded() const {
  return std::any_of(stream_.begin(), stream_.end(),
                     [](const auto& item) { return std::holds_alternative<RingChange>(item); });
}

bool ViewPairing::delivers_before_next_ring() const {
  if (!early_.empty()) return true;
  for (const auto& item : stream_) {
    if (std::holds_alternative<Message>(item)) return true;
    if (std::holds_alternative<RingChange>(item)) return false;
  }
  return false;
}

void ViewPairing::flush(GroupListener& listener) {
  report_quorum(listener);
  while (!gone_) {
    if (view_due_ && complete()) {
      const QuorumSnapshot* snapshot = snapshot_of(*ring_);
      if (snapshot != nullptr) {
        announce(listener, snapshot->nodes, snapshot->facts);
      } else if (!superseded()) {
        break;
      } else if (delivers_before_next_ring()) {
        QuorumFacts facts = snapshots_.empty() ? reported_ : snapshots_.back().facts;
        facts.quorate = false;
        announce(listener, ring_nodes_, std::move(facts));
      }
    }
    if (stream_.empty()) break;
    take(listener);
  }
  report_quorum(listener);
}

void ViewPairing::announce(GroupListener& listener, FlatSet<NodeId> nodes, QuorumFacts facts) {
  view_due_ = false;
  ++views_;
  reported_ = std::move(facts);
  FlatSet<NodeId> result = newcomers(nodes);
  reported_ring_ = ring_;
  reported_nodes_ = nodes;
  parted_.clear();
  listener.on_view(ViewChanged{members_, std::move(nodes), reported_, std::move(result)});
  for (; !early_.empty(); early_.pop_front()) deliver(listener, early_.front());
}

// Both services are needed to find the nodes that joined: CPG sees only nodes with a daemon, and
// the quorum service may omit a short-lived ring.
FlatSet<NodeId> ViewPairing::newcomers(const FlatSet<NodeId>& nodes) const {
  FlatSet<NodeId> result;
  if (reported_ring_ == ring_) return result;
  for (const NodeId node : nodes) {
    const bool joined = std::any_of(snapshots_.begin(), snapshots_.end(), [&](const auto& one) {
      const bool since = !reported_ring_ || one.ring.sequence > reported_ring_->sequence;
      return since && one.joined.contains(node);
    });
    if (joined || parted_.contains(node) || !reported_nodes_.contains(node)) result.insert(node);
  }
  result.erase(self_.node);
  return result;
}

// This also runs while a view change is pending, because the listener's view may have lost quorum.
void ViewPairing::report_quorum(GroupListener& listener) {
  if (views_ == 0 || gone_) return;
  const QuorumSnapshot* snapshot = view_due_ || !ring_ ? nullptr : snapshot_of(*ring_);
  QuorumFacts facts = reported_;
  if (snapshot != nullptr) {
    facts = snapshot->facts;
  } else if (!quorate_now_) {
    facts.quorate = false;
  }
  if (facts == reported_) return;
  reported_ = std::move(facts);
  listener.on_quorum(QuorumChanged{reported_});
}

void ViewPairing::take(GroupListener& listener) {
  auto item = std::move(stream_.front());
  stream_.pop_front();
  std::visit(overloaded{
                 [&](GroupChange& change) {
                   const bool was_in = std::binary_search(members_.begin(), members_.end(), self_);
                   members_ = std::move(change.members);
                   const bool is_in = std::binary_search(members_.begin(), members_.end(), self_);
                   gone_ = was_in && !is_in;
                   parted_.insert(change.parted.begin(), change.parted.end());
                   view_due_ = true;
                   if (change.kind == GroupChangeKind::with_ring) ring_due_ = true;
                 },
                 [&](RingChange& change) {
                   // Corosync may report the ring twice when a process joins.
                   if (ring_ == change.ring && !ring_due_) return;
                   ring_ = change.ring;
                   ring_nodes_ = std::move(change.nodes);
                   ring_due_ = false;
                   view_due_ = true;
                 },
                 [&](Message& message) {
                   if (view_due_) {
                     early_.push_back(std::move(message));
                   } else {
                     deliver(listener, message);
                   }
                 },
             },
             item);
}

void ViewPairing::deliver(GroupListener& listener, const Message& message) {
  held_bytes_ -= message.bytes.size();
  listener.on_message(message.sender, message.bytes);
}

std::string ViewPairing::position() const {
  std::string text = ring_ ? "CPG is at ring " + ring_text(*ring_) : "CPG has reported no ring";
  if (ring_due_) text += " and has not reported the next one";
  text += snapshots_.empty() ? ", quorum has reported no ring"
                             : ", quorum is at " + ring_text(snapshots_.back().ring);
  return text;
}

}  // namespace clusterd::corosync
