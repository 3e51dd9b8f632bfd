#include "clusterd/engine/cluster/membership/membership.h"

#include <algorithm>
#include <tuple>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/notices/membership.h"

namespace clusterd {
namespace {

// Orders states by how much of the cluster's decisions they contain. An untrusted view decides
// nothing, so its epochs and entries are ignored; they could otherwise outrank a newer state.
auto trusted_rank(const Hello& hello) {
  const Position& at = hello.position;
  const OpId last = hello.accepted ? OpId{at.epoch, at.index} : hello.last_trusted;
  return std::make_tuple(at.committed, last.epoch, hello.in_last_view || !hello.accepted,
                         last.index);
}

auto rank(const Hello& hello) {
  return std::make_tuple(trusted_rank(hello), hello.position.epoch, hello.in_last_view,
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

bool synced_members_support_level(const InstallView& install) {
  return std::all_of(install.members.begin(), install.members.end(), [&](const auto& member) {
    return member.second.phase != MemberPhase::synced ||
           member.second.feature_level >= install.feature_level;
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

std::vector<NodeId> view_candidates(const Hellos& hellos) {
  std::vector<NodeId> order;
  for (const auto& [id, received] : hellos) {
    if (can_win(received.hello)) order.push_back(id);
  }
  std::sort(order.begin(), order.end(), [&](NodeId a, NodeId b) {
    return better_state(a, hellos.at(a).hello, b, hellos.at(b).hello);
  });
  return order;
}

bool is_trusted(const Hellos& hellos, const Hello& winner, std::size_t nodes) {
  std::size_t intact = 0;
  bool continuously_quorate = false;
  for (const auto& [id, received] : hellos) {
    const Hello& hello = received.hello;
    if (hello.condition != StoreCondition::intact || hello.cluster != winner.cluster) continue;
    if (hello.accepted) ++intact;
    if (hello.continuously_quorate && hello.accepted &&
        hello.position.epoch == winner.position.epoch) {
      continuously_quorate = true;
    }
  }
  return winner.accepted && (continuously_quorate || intact * 2 > nodes);
}

bool all_survivors_present(const ClusterState& state, const Hellos& hellos) {
  if (!state.is_accepted() || state.cluster == ClusterId{}) return false;
  return std::all_of(state.nodes.begin(), state.nodes.end(), [&](const auto& entry) {
    const auto& [id, node] = entry;
    if (node.dead.contains(node.boot) || is_satellite(state, id)) return true;
    const auto received = hellos.find(id);
    return received != hellos.end() && received->second.hello.boot == node.boot &&
           can_win(received->second.hello) && received->second.hello.cluster == state.cluster;
  });
}

bool absent_nodes_may_be_ahead(const ViewChanged& view, const Hellos& hellos) {
  std::uint64_t silent = all_votes(view.quorum);
  for (const auto& [id, votes] : view.quorum.votes) {
    const auto received = hellos.find(id);
    if (received != hellos.end() && can_win(received->second.hello)) silent -= votes;
  }
  // The quorum device may have voted for them earlier, regardless of how it votes now.
  const std::uint64_t device = view.quorum.device_max_votes;
  return silent != 0 && 2 * (silent + device) > all_votes(view.quorum) + device;
}

bool continues_quorum(const ViewChanged& before, const ViewChanged& now, bool slept) {
  if (now.quorum.votes.size() <= 2) return true;
  FlatSet<NodeId> stayed = now.ring;
  for (const NodeId id : now.newcomers) stayed.erase(id);
  const bool none_left =
      std::includes(stayed.begin(), stayed.end(), before.ring.begin(), before.ring.end());
  const std::uint64_t twice = 2 * votes_of(now.quorum, stayed);
  const std::uint64_t all = all_votes(now.quorum);
  // A frozen node may have missed a ring. That is harmless if half of the votes stayed with it,
  // because the other half cannot act before these nodes are confirmed dead.
  const bool none_joined = stayed == now.ring && (!slept || twice >= all);
  return none_left || none_joined || twice > all;
}

Epoch next_epoch(const Hellos& hellos, NodeId sender, Epoch active) {
  const auto from = hellos.find(sender);
  for (const auto& [id, received] : hellos) {
    if (from != hellos.end() && received.hello.cluster == from->second.hello.cluster) {
      active = std::max(active, received.hello.position.epoch);
    }
  }
  return active.next();
}

Epoch opening_epoch(const Hellos& hellos, NodeId sender, const InstallView& install) {
  static constexpr std::uint64_t kEpochJump = 1000000;
  const Epoch next = next_epoch(hellos, sender, hellos.at(sender).hello.position.epoch);
  if (install.trusted) return next;
  const auto now = static_cast<std::uint64_t>(install.ring.ms);
  return Epoch{now > next.value ? std::max(now, kEpochJump)
                                : (next.value / kEpochJump + 1) * kEpochJump};
}

bool must_reopen_view(const Hello& late, const Hello& opened_by, Epoch active) {
  if (!can_win(late) || late.cluster == ClusterId{} || late.cluster != opened_by.cluster) {
    return false;
  }
  return trusted_rank(late) > trusted_rank(opened_by) || late.position.epoch >= active;
}

std::uint32_t common_level(const ViewChanged& view, const Hellos& hellos,
                           const ClusterState& state) {
  const std::uint32_t used = state.feature_level;
  const bool all_here = std::all_of(view.quorum.names.begin(), view.quorum.names.end(),
                                    [&](const auto& node) { return hellos.contains(node.first); });
  if (!all_here) return used;
  // Include members that have been removed from corosync.conf but are still running.
  std::uint32_t common = kFeatureLevel;
  for (const auto& [id, received] : hellos) common = std::min(common, received.hello.feature_level);
  for (const auto& [id, satellite] : state.satellites.nodes) {
    common = std::min(common, satellite.feature_level);
  }
  return std::max(used, common);
}

bool all_wait_for_all(const ViewChanged& view, const Hellos& hellos) {
  return std::ranges::all_of(view.members, [&](const GroupMember& process) {
    return !hellos.contains(process.node) || hellos.at(process.node).hello.wait_for_all;
  });
}

MemberPhase unsynced_phase(const Hello& hello) {
  return hello.condition == StoreCondition::unwritable ? MemberPhase::unwritable
                                                       : MemberPhase::joining;
}

InstallView build_install_view(NodeId self, const ViewChanged& view, const Hellos& hellos,
                               const ClusterState& state, ClusterTime ring) {
  const Hello& own = hellos.at(self).hello;
  InstallView install;
  FlatSet<std::string_view> unlisted;  // declared voters that the nodelist has under no name
  for (const auto& [name, node] : state.config.nodes) unlisted.insert(name);
  for (const auto& [id, satellite] : state.satellites.nodes)
    unlisted.erase(state.nodes.at(id).name);
  for (const NodeId id : state.satellites.removed) unlisted.erase(state.nodes.at(id).name);
  for (const auto& [id, name] : view.quorum.names) {
    unlisted.erase(name);
    const auto known = state.nodes.find(id);
    if (known != state.nodes.end()) unlisted.erase(known->second.name);
  }
  const std::size_t configured = view.quorum.names.size() + unlisted.size();
  // A member in a later epoch has followed an untrusted history, which this state replaces.
  const bool continuously_quorate = std::ranges::any_of(hellos, [&](const auto& received) {
    const Hello& hello = received.second.hello;
    return hello.continuously_quorate && hello.position.epoch <= own.position.epoch;
  });
  install.trusted = all_survivors_present(state, hellos) ||
                    (is_trusted(hellos, own, configured) &&
                     (continuously_quorate || !absent_nodes_may_be_ahead(view, hellos)));
  install.cold_start = !continuously_quorate;
  install.wait_for_all = all_wait_for_all(view, hellos);
  for (const GroupMember& process : view.members) {
    Member member;
    if (const auto received = hellos.find(process.node); received != hellos.end()) {
      const Hello& hello = received->second.hello;
      member.boot = hello.boot;
      member.incarnation = received->second.incarnation;
      member.machine = hello.machine;
      member.feature_level = hello.feature_level;
      const bool same =
          can_win(hello) && hello.cluster == own.cluster && hello.position == own.position;
      member.phase = same ? MemberPhase::synced : unsynced_phase(hello);
    }
    install.members.try_emplace(process.node, member);
  }
  for (const NodeId& host : view.ring) {
    if (!install.members.contains(host)) install.daemon_down.insert(host);
  }
  install.names = view.quorum.names;
  install.votes = view.quorum.votes;
  install.device_votes = view.quorum.device_votes;
  install.ring = ring;
  install.epoch = opening_epoch(hellos, self, install);
  install.feature_level = common_level(view, hellos, state);
  return install;
}

std::optional<Notice> check_bootstrap(const ViewChanged& view, const Hellos& hellos) {
  if (!view.quorum.quorate) return notice::bootstrap_not_quorate();
  std::vector<std::string> missing;
  for (const auto& [id, name] : view.quorum.names) {
    if (!hellos.contains(id)) missing.push_back(name);
  }
  if (!missing.empty()) return notice::bootstrap_daemons_missing(missing);
  for (const auto& [id, received] : hellos) {
    const Hello& hello = received.hello;
    if (hello.condition == StoreCondition::unwritable)
      return notice::node_state_unwritable(hello.name);
    if (hello.condition != StoreCondition::blank) return notice::bootstrap_state_exists(hello.name);
    if (hello.has_protected_domains) return notice::bootstrap_protected_vms_exist(hello.name);
  }
  return {};
}

std::optional<Notice> check_install_view(NodeId sender, const InstallView& install,
                                         const ViewChanged& view, const Hellos& hellos) {
  const auto from = hellos.find(sender);
  if (from == hellos.end()) return notice::view_sender_without_hello();
  FlatSet<NodeId> nodes;
  for (const GroupMember& process : view.members) nodes.insert(process.node);
  FlatSet<NodeId> named;
  for (const auto& [id, member] : install.members) named.insert(id);
  if (nodes != named) return notice::view_members_differ();
  if (!synced_members_support_level(install)) return notice::view_level_unsupported();
  if (install.bootstrap) return check_bootstrap(view, hellos);

  const Hello& winner = from->second.hello;
  if (!can_win(winner)) return notice::view_sender_not_intact();
  if (install.epoch != opening_epoch(hellos, sender, install)) {
    return notice::view_epoch_unexpected();
  }
  for (const auto& [id, member] : install.members) {
    if (member.boot == BootId{}) {
      if (member.phase != MemberPhase::joining) return notice::view_silent_member_not_joining();
      continue;
    }
    const auto received = hellos.find(id);
    if (received == hellos.end()) return notice::view_hello_not_delivered();
    const Hello& hello = received->second.hello;
    const bool matches = hello.boot == member.boot && hello.machine == member.machine &&
                         received->second.incarnation == member.incarnation &&
                         hello.feature_level == member.feature_level;
    const bool unwritable = hello.condition == StoreCondition::unwritable;
    if (!matches || unwritable != (member.phase == MemberPhase::unwritable)) {
      return notice::view_hello_mismatch();
    }
    if (member.phase == MemberPhase::demoted) return notice::view_member_starts_demoted();
    if (member.phase == MemberPhase::synced && hello.position != winner.position) {
      return notice::view_synced_state_differs();
    }
  }
  // This includes Hellos that were delivered after the sender built the entry. All members have
  // received the same ones by now (R9).
  for (const auto& [id, received] : hellos) {
    const bool rival = can_win(received.hello) && received.hello.cluster == winner.cluster;
    if (rival && rank(received.hello) > rank(winner)) return notice::view_better_state_exists();
  }
  return {};
}

}  // namespace clusterd
