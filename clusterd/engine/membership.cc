#include "clusterd/engine/membership.h"

#include <algorithm>
#include <tuple>

#include "clusterd/base/text.h"
#include "clusterd/model/feature_level.h"

namespace clusterd {
namespace {

// How much a state knows of what was promised and done. Views in doubt do neither, so their epochs
// and entries do not count: they would outrank a host that knows more.
auto knowledge(const Hello& hello) {
  const Position& at = hello.position;
  const OpId last = hello.accepted ? OpId{at.epoch, at.index} : hello.last_trusted;
  return std::make_tuple(at.established, last.epoch, hello.in_last_activate || !hello.accepted,
                         last.index);
}

auto rank(const Hello& hello) {
  return std::make_tuple(knowledge(hello), hello.position.epoch, hello.in_last_activate,
                         hello.position.index);
}

bool can_win(const Hello& hello) {
  return hello.condition == StoreCondition::intact;
}

std::uint64_t votes_of(const QuorumFacts& quorum, const FlatSet<NodeId>& hosts) {
  std::uint64_t sum = 0;
  for (const auto& [id, votes] : quorum.votes) sum += hosts.contains(id) ? votes : 0;
  return sum;
}

bool synced_know(const Activate& activate) {
  return std::all_of(activate.members.begin(), activate.members.end(), [&](const auto& member) {
    return member.second.phase != MemberPhase::synced ||
           member.second.feature_level >= activate.feature_level;
  });
}

std::uint64_t all_votes(const QuorumFacts& quorum) {
  std::uint64_t sum = 0;
  for (const auto& [id, votes] : quorum.votes) sum += votes;
  return sum;
}

}  // namespace

bool better_state(NodeId a_id, const Hello& a, NodeId b_id, const Hello& b) {
  const auto ra = rank(a);
  const auto rb = rank(b);
  if (ra != rb) return ra > rb;
  return a_id < b_id;
}

std::vector<NodeId> candidates(const Hellos& hellos) {
  std::vector<NodeId> order;
  for (const auto& [id, heard] : hellos) {
    if (can_win(heard.hello)) order.push_back(id);
  }
  std::sort(order.begin(), order.end(), [&](NodeId a, NodeId b) {
    return better_state(a, hellos.at(a).hello, b, hellos.at(b).hello);
  });
  return order;
}

bool is_trusted(const Hellos& hellos, const Hello& winner, std::size_t nodes) {
  std::size_t intact = 0;
  bool unbroken = false;
  for (const auto& [id, heard] : hellos) {
    const Hello& hello = heard.hello;
    if (hello.condition != StoreCondition::intact || hello.cluster != winner.cluster) continue;
    if (hello.accepted) ++intact;
    if (hello.unbroken && hello.accepted && hello.position.epoch == winner.position.epoch) {
      unbroken = true;
    }
  }
  return winner.accepted && (unbroken || intact * 2 > nodes);
}

bool survivors_are_here(const ClusterState& state, const Hellos& hellos) {
  if (!state.accepted || state.cluster == ClusterId{}) return false;
  return std::all_of(state.nodes.begin(), state.nodes.end(), [&](const auto& entry) {
    const auto& [id, node] = entry;
    if (node.dead.contains(node.boot)) return true;
    const auto heard = hellos.find(id);
    return heard != hellos.end() && heard->second.hello.boot == node.boot &&
           can_win(heard->second.hello) && heard->second.hello.cluster == state.cluster;
  });
}

bool silent_may_know_more(const ViewChanged& view, const Hellos& hellos) {
  std::uint64_t silent = all_votes(view.quorum);
  for (const auto& [id, votes] : view.quorum.votes) {
    const auto heard = hellos.find(id);
    if (heard != hellos.end() && can_win(heard->second.hello)) silent -= votes;
  }
  // The arbiter may have voted for them, whatever it does now.
  const std::uint64_t device = view.quorum.device_most;
  return silent != 0 && 2 * (silent + device) > all_votes(view.quorum) + device;
}

bool goes_on(const ViewChanged& before, const ViewChanged& now, bool slept) {
  if (now.quorum.votes.size() <= 2) return true;
  FlatSet<NodeId> stayed = now.ring;
  for (const NodeId id : now.strangers) stayed.erase(id);
  const bool nobody_left =
      std::includes(stayed.begin(), stayed.end(), before.ring.begin(), before.ring.end());
  const std::uint64_t twice = 2 * votes_of(now.quorum, stayed);
  const std::uint64_t all = all_votes(now.quorum);
  // Half of the nodes may have slept: the other half does nothing before these are proven dead.
  const bool nobody_came = stayed == now.ring && (!slept || twice >= all);
  return nobody_left || nobody_came || twice > all;
}

Epoch next_epoch(const Hellos& hellos, NodeId sender, Epoch active) {
  const auto from = hellos.find(sender);
  for (const auto& [id, heard] : hellos) {
    if (from != hellos.end() && heard.hello.cluster == from->second.hello.cluster) {
      active = std::max(active, heard.hello.position.epoch);
    }
  }
  return active.next();
}

Epoch opening_epoch(const Hellos& hellos, NodeId sender, const Activate& activate) {
  static constexpr std::uint64_t kEra = 1000000;
  const Epoch next = next_epoch(hellos, sender, hellos.at(sender).hello.position.epoch);
  if (activate.trusted) return next;
  const auto now = static_cast<std::uint64_t>(activate.ring.ms);
  return Epoch{now > next.value ? std::max(now, kEra) : (next.value / kEra + 1) * kEra};
}

bool reopens(const Hello& late, const Hello& opened_by, Epoch active) {
  if (!can_win(late) || late.cluster == ClusterId{} || late.cluster != opened_by.cluster) {
    return false;
  }
  return knowledge(late) > knowledge(opened_by) || late.position.epoch >= active;
}

std::uint32_t common_level(const ViewChanged& view, const Hellos& hellos, std::uint32_t used) {
  const bool all_here = std::all_of(view.quorum.names.begin(), view.quorum.names.end(),
                                    [&](const auto& node) { return hellos.contains(node.first); });
  if (!all_here) return used;
  // One that was taken out of corosync.conf may still be here.
  std::uint32_t common = kFeatureLevel;
  for (const auto& [id, heard] : hellos) common = std::min(common, heard.hello.feature_level);
  return std::max(used, common);
}

Activate build_activate(NodeId self, const ViewChanged& view, const Hellos& hellos,
                        const ClusterState& state, ClusterTime ring) {
  const Hello& own = hellos.at(self).hello;
  Activate activate;
  FlatSet<std::string_view> configured;
  for (const auto& [name, node] : state.config.nodes) configured.insert(name);
  for (const auto& [id, name] : view.quorum.names) configured.insert(name);
  const bool unbroken = std::any_of(hellos.begin(), hellos.end(),
                                    [](const auto& heard) { return heard.second.hello.unbroken; });
  activate.trusted =
      survivors_are_here(state, hellos) || (is_trusted(hellos, own, configured.size()) &&
                                            (unbroken || !silent_may_know_more(view, hellos)));
  activate.cold = true;
  activate.wait_for_all = true;
  for (const GroupMember& process : view.members) {
    Member member;
    if (const auto heard = hellos.find(process.node); heard != hellos.end()) {
      const Hello& hello = heard->second.hello;
      member.boot = hello.boot;
      member.incarnation = heard->second.incarnation;
      member.machine = hello.machine;
      member.feature_level = hello.feature_level;
      const bool same =
          can_win(hello) && hello.cluster == own.cluster && hello.position == own.position;
      member.phase = same ? MemberPhase::synced : MemberPhase::joining;
      if (hello.unbroken) activate.cold = false;
      if (!hello.wait_for_all) activate.wait_for_all = false;
    }
    activate.members.try_emplace(process.node, member);
  }
  for (const NodeId& host : view.ring) {
    if (!activate.members.contains(host)) activate.ring_only.insert(host);
  }
  activate.names = view.quorum.names;
  activate.votes = view.quorum.votes;
  activate.device_votes = view.quorum.device_votes;
  activate.ring = ring;
  activate.epoch = opening_epoch(hellos, self, activate);
  activate.feature_level = common_level(view, hellos, state.feature_level);
  return activate;
}

std::string check_founding(const ViewChanged& view, const Hellos& hellos) {
  if (!view.quorum.quorate) return "this node is not quorate";
  std::string missing;
  for (const auto& [id, name] : view.quorum.names) {
    if (!hellos.contains(id)) add_to_list(missing, name);
  }
  if (!missing.empty()) {
    return "every node of corosync.conf must run clusterd; missing: " + missing;
  }
  for (const auto& [id, heard] : hellos) {
    if (heard.hello.condition != StoreCondition::blank) {
      return heard.hello.name +
             " already has a cluster's state: if that is to be given up, stop clusterd there and "
             "move /var/lib/clusterd/state away";
    }
    if (heard.hello.ha_domains) {
      return heard.hello.name +
             " guards VMs of an earlier cluster: when none of them runs anywhere, delete the files "
             "in /var/lib/clusterd/protected there and restart clusterd";
    }
  }
  return {};
}

std::string check_activate(NodeId sender, const Activate& activate, const ViewChanged& view,
                           const Hellos& hellos) {
  const auto from = hellos.find(sender);
  if (from == hellos.end()) return "its sender has not said Hello in this view";
  FlatSet<NodeId> nodes;
  for (const GroupMember& process : view.members) nodes.insert(process.node);
  FlatSet<NodeId> named;
  for (const auto& [id, member] : activate.members) named.insert(id);
  if (nodes != named) return "its members are not those of this view";
  if (!synced_know(activate)) return "a synced member does not know its feature level";
  if (activate.founding) return check_founding(view, hellos);

  const Hello& winner = from->second.hello;
  if (!can_win(winner)) return "its sender has no intact state";
  if (activate.epoch != opening_epoch(hellos, sender, activate)) {
    return "its epoch does not follow those that are known";
  }
  for (const auto& [id, member] : activate.members) {
    if (member.boot == BootId{}) {
      if (member.phase != MemberPhase::joining) return "a silent member cannot be synced";
      continue;
    }
    const auto heard = hellos.find(id);
    if (heard == hellos.end()) return "it knows a Hello that was not delivered";
    const Hello& hello = heard->second.hello;
    const bool true_to = hello.boot == member.boot && hello.machine == member.machine &&
                         heard->second.incarnation == member.incarnation &&
                         hello.feature_level == member.feature_level;
    if (!true_to) return "it misquotes a Hello";
    if (member.phase == MemberPhase::demoted) return "a member cannot begin demoted";
    if (member.phase == MemberPhase::synced && hello.position != winner.position) {
      return "it calls a member synced whose state differs";
    }
  }
  // Whoever the sender had heard by then: all who judge have heard the same (R9).
  for (const auto& [id, heard] : hellos) {
    const bool rival = can_win(heard.hello) && heard.hello.cluster == winner.cluster;
    if (rival && rank(heard.hello) > rank(winner)) {
      return "a member has a better state";
    }
  }
  return {};
}

VoteStatus vote_status(const QuorumFacts& quorum, NodeId self) {
  return {static_cast<std::uint32_t>(votes_of(quorum, {self})), quorum.quorum,
          quorum.device_disconnected ? 0 : quorum.device_votes, quorum.device_needs_half};
}

}  // namespace clusterd
