#include "clusterd/engine/whatif/offline.h"
#include "clusterd/engine/vm/fault_tolerance/declaration_checks.h"
#include "clusterd/engine/vm/storage/vm_storage.h"

#include <algorithm>

#include "clusterd/base/digest.h"
#include "clusterd/engine/admin/commands/state_size.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/placement/protection/protection.h"
#include "clusterd/engine/vm/mirrors/assumed_mirrors.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/fault_tolerance.h"
#include "clusterd/notices/whatif.h"

namespace clusterd {
namespace {

// Returns a deterministic UUID of version 8 (RFC 9562), the version for custom formats.
Uuid uuid_of(const std::string& kind, const std::string& text) {
  Uuid uuid;
  for (std::size_t half = 0; half < 2; ++half) {
    const Digest digest = digest_of(kind + std::to_string(half) + text);
    for (std::size_t i = 0; i < 8; ++i) {
      uuid.bytes[half * 8 + i] = static_cast<std::uint8_t>(digest.value >> (8 * i));
    }
  }
  uuid.bytes[6] = static_cast<std::uint8_t>((uuid.bytes[6] & 0x0f) | 0x80);
  uuid.bytes[8] = static_cast<std::uint8_t>((uuid.bytes[8] & 0x3f) | 0x80);
  return uuid;
}

// Returns the notice with at most ten of the names, and the number of further ones.
Notice with_first_names(const NoticeType<2>& type, std::vector<std::string> names) {
  static constexpr std::size_t kShown = 10;
  if (names.size() <= kShown) return type(names, std::nullopt);
  const std::size_t more = names.size() - kShown;
  names.resize(kShown);
  return type(names, more);
}

// Returns the smallest hardware capacity for which a node offers `offered` to its VMs.
std::uint64_t hardware_capacity_for(std::uint64_t offered, std::uint64_t reserved,
                                    std::uint32_t thousandths) {
  if (offered == 0 || thousandths == 0) return 0;
  return (offered * 1000 + thousandths - 1) / thousandths + reserved;
}

class Offline {
 public:
  Offline(Configuration declared, const StatusReport* saved) : saved_(saved) {
    out_.state.config = std::move(declared);
  }

  OfflineState build(QuorumDevice device) && {
    complete_nodes();
    complete_vms();
    settings();
    nodes();
    for (const auto& [name, vm] : out_.state.config.vms) add_vm(name, vm);
    for (Finding& finding : check(out_.state.config, Purpose::plan)) {
      out_.findings.push_back(std::move(finding));
    }
    add_mirrors();
    add_votes(device);
    add_fencing();
    ClusterState empty;
    for (Finding& finding : check_fault_tolerance(empty, out_.state.config)) {
      // The hosts are unknown here, and so are the disks of a VM that has only a size.
      if (finding.notice == notice::config_fault_tolerance_needs_qemu) continue;
      if (finding.notice.contains(notice::feature_disk_count)) continue;
      out_.findings.push_back(std::move(finding));
    }
    empty.feature_level = kFeatureLevel;
    for (Finding& finding : check_state_limits(empty, out_.state.config)) {
      out_.findings.push_back(std::move(finding));
    }
    return std::move(out_);
  }

 private:
  void add_finding(Severity severity, const std::string& path, Notice notice) {
    out_.findings.push_back({path, std::move(notice), severity});
  }

  const NodeReport* saved_node(const std::string& name) const {
    if (saved_ == nullptr) return nullptr;
    const auto found = std::find_if(saved_->nodes.begin(), saved_->nodes.end(),
                                    [&](const NodeReport& node) { return node.name == name; });
    return found == saved_->nodes.end() ? nullptr : &*found;
  }

  void complete_nodes() {
    if (saved_ == nullptr) return;
    std::vector<std::string> only_saved;
    for (const NodeReport& node : saved_->nodes) {
      if (!node.declared || out_.state.config.nodes.contains(node.name)) continue;
      out_.state.config.nodes[node.name].role = node.role;
      only_saved.push_back(node.name);
    }
    if (only_saved.empty()) return;
    add_finding(Severity::warning, "nodes",
                with_first_names(notice::plan_nodes_only_in_status, only_saved));
  }

  void complete_vms() {
    auto& vms = out_.state.config.vms;
    std::vector<std::string> only_saved;
    if (saved_ != nullptr) {
      for (const VmReport& vm : saved_->vms) {
        saved_vms_.emplace(vm.name, &vm);
        if (vms.contains(vm.name)) continue;
        only_saved.push_back(vm.name);
        VmDeclaration& declaration = vms[vm.name];
        declaration.policy.state = vm.declared.value_or(vm.desired);
        declaration.policy.priority = vm.priority;
        declaration.policy.preemptible = vm.preemptible;
        declaration.domain.size = vm.size;
      }
    }
    for (const auto& [name, declared] : SharedMap(vms)) {
      if (declared.domain.uuid != VmId{}) continue;
      VmDeclaration& vm = vms[name];
      const auto known = saved_vms_.find(name);
      const auto uuid = known == saved_vms_.end() ? std::nullopt : Uuid::parse(known->second->uuid);
      vm.domain.uuid = VmId{uuid.value_or(uuid_of("vm", name))};
      if (vm.domain.size.vcpus == 0) vm.domain.size.vcpus = 1;  // libvirt's default
    }
    vms = VmDeclarations(vms);  // a copy can share its elements again
    if (only_saved.empty()) return;
    add_finding(Severity::warning, "vms",
                with_first_names(notice::plan_vms_only_in_status, only_saved));
  }

  void settings() {
    ClusterState& state = out_.state;
    state.cluster.uuid = uuid_of("cluster", state.config.cluster.name);
    state.name = state.config.cluster.name;
    state.config.version = ConfigVersion(1);  // 0 would mean that nothing is declared yet
    state.position.epoch = Epoch(1);
    state.view.authority = Authority::committed;
  }

  void nodes() {
    std::set<std::uint32_t> taken;
    if (saved_ != nullptr) {
      for (const NodeReport& node : saved_->nodes) {
        if (node.id.value != 0) taken.insert(node.id.value);
      }
    }
    std::set<std::string> names;
    for (const auto& [name, declaration] : out_.state.config.nodes) names.insert(name);
    if (saved_ != nullptr) {
      for (const NodeReport& node : saved_->nodes) names.insert(node.name);
    }
    std::uint32_t next = 1;
    for (const std::string& name : names) {
      const NodeReport* saved = saved_node(name);
      NodeId id = saved == nullptr ? NodeId() : saved->id;
      if (id.value == 0) {
        while (taken.contains(next)) ++next;
        id = NodeId(next++);
      }
      ids_[name] = id;
      add_node(id, name, saved);
    }
  }

  void add_node(NodeId id, const std::string& name, const NodeReport* saved) {
    ClusterState& state = out_.state;
    NodeState& node = state.nodes[id];
    node.name = name;
    node.machine = MachineId{uuid_of("machine", name)};
    node.boot = BootId{uuid_of("boot", name)};
    node.facts.total = saved == nullptr ? Resources{} : capacity_of(name, *saved);
    if (saved != nullptr) node.facts.margin = saved->margin;
    if (saved != nullptr && saved->kind == NodeKind::satellite) {
      state.satellites.nodes[id] = {};
    } else {
      state.view.votes[id] = 1;
    }
    place_node(id, node, saved);
    if (saved_ != nullptr && saved == nullptr) {
      add_finding(Severity::warning, "nodes." + name, notice::plan_node_not_in_status());
    }
    const auto declared = state.config.nodes.find(name);
    if (declared == state.config.nodes.end()) return;
    const bool takes_vms =
        state.view.find(id) != nullptr && declared->second.role != NodeRole::quorum;
    if (takes_vms && !declared->second.capacity && node.facts.total.memory == 0) {
      add_finding(Severity::error, "nodes." + name, notice::plan_capacity_unknown());
    }
  }

  // Returns the hardware capacity. If the saved status has only the capacity for VMs, the declared
  // overcommit factors are reversed.
  Resources capacity_of(const std::string& name, const NodeReport& saved) const {
    if (saved.capacity.memory != 0) return saved.capacity;
    const Overcommit& factor = out_.state.config.cluster.overcommit;
    const auto declared = out_.state.config.nodes.find(name);
    const Resources reserved =
        declared == out_.state.config.nodes.end() ? Resources{} : declared->second.host_reserved;
    return {hardware_capacity_for(saved.memory_total, reserved.memory, factor.memory),
            static_cast<std::uint32_t>(
                hardware_capacity_for(saved.vcpus_total, reserved.vcpus, factor.vcpus))};
  }

  // Gives the node the membership that corresponds to its saved state.
  void place_node(NodeId id, NodeState& node, const NodeReport* saved) {
    using enum NodeStatus;
    ActiveView& view = out_.state.view;
    const NodeStatus state = saved == nullptr ? online : saved->state;
    if (state == daemon_down) {
      view.daemon_down.insert(id);
    } else if (state == lost || state == fencing || state == unknown) {
      node.loss.emplace();
      node.loss->boot = node.boot;
    } else if (state == offline) {
      node.clean_shutdown = CleanShutdown{node.boot, {}};
    } else if (state == dead) {
      node.dead[node.boot].detail = notice::death_assumed();
    } else {
      const MemberPhase phase = state == joining ? MemberPhase::joining : MemberPhase::synced;
      auto& members = view.votes.contains(id) ? view.voters : view.satellites;
      members[id] = {node.boot, Incarnation(1), node.machine, phase, state != joining};
      node.maintenance = state == maintenance;
      if (state == fenced_but_alive || state == replaced) {
        node.dead[node.boot].detail = notice::death_assumed();
      }
      if (saved == nullptr) return;
      for (const ConditionReport& one : saved->conditions) {
        node.conditions[{one.kind, one.subject}] = {one.phase, one.detail};
      }
      if (state != online) return;
      if (saved->quarantined) node.unclean_exits.assign(kUncleanExits, out_.state.time);
      // read_status() returns every problem of a node in this form.
      if (saved->reason == notice::external_message) {
        node.facts.problem = saved->reason->parts.back().text;
      }
    }
  }

  // Uses the saved votes if they cover the same nodes and no device is specified. Otherwise it
  // assumes the settings that `clusterctl doctor` recommends.
  void add_votes(QuorumDevice device) {
    ClusterState& state = out_.state;
    const auto count = static_cast<std::uint32_t>(state.view.votes.size());
    out_.votes_assumed = device != QuorumDevice::none || saved_ == nullptr ||
                         saved_->nodes.size() != state.nodes.size() ||
                         std::all_of(saved_->nodes.begin(), saved_->nodes.end(),
                                     [](const NodeReport& node) { return node.votes.quorum == 0; });
    if (!out_.votes_assumed) {
      state.view.wait_for_all = saved_->wait_for_all;
      for (auto& [id, node] : state.nodes) {
        node.facts.votes = saved_node(node.name)->votes;
        if (node.facts.votes.quorum == 0 || !state.view.votes.contains(id)) continue;
        state.view.votes[id] = node.facts.votes.votes;
      }
      return;
    }
    const bool two_node = count == 2 && device == QuorumDevice::none;
    VoteStatus votes{.votes = 1, .device_needs_half = device == QuorumDevice::ffsplit};
    if (device == QuorumDevice::ffsplit) votes.device_votes = 1;
    if (device == QuorumDevice::lms && count > 0) votes.device_votes = count - 1;
    votes.quorum = two_node ? 1 : (count + votes.device_votes) / 2 + 1;
    state.view.wait_for_all = two_node || device == QuorumDevice::lms;
    for (auto& [id, node] : state.nodes) node.facts.votes = votes;
  }

  // A saved status decides which nodes can be fenced. For other nodes, the declared devices and
  // watchdogs count as working. Input without any fencing is a capacity study, in which every node
  // counts as fenceable.
  void add_fencing() {
    ClusterState& state = out_.state;
    out_.fencing_assumed =
        saved_ == nullptr && !self_fences(state) &&
        std::all_of(state.config.nodes.begin(), state.config.nodes.end(),
                    [](const auto& node) { return node.second.fencing.empty(); });
    for (auto& [name, declaration] : state.config.nodes) {
      const NodeId id = ids_.at(name);
      const NodeReport* saved = saved_node(name);
      if (saved != nullptr && !saved->fenceable) continue;
      const bool watchdog =
          saved == nullptr ? self_fences(state) : saved->watchdog && saved->watchdog->trusted;
      if (watchdog) {
        WatchdogStatus& status = state.nodes.at(id).watchdog.emplace();
        status.boot = state.nodes.at(id).boot;
        status.armed = true;
        status.nodes = static_cast<std::uint32_t>(state.view.votes.size());
      } else if (declaration.fencing.empty() && (out_.fencing_assumed || saved != nullptr)) {
        declaration.fencing = {{"assumed-" + name}};
        state.config.fence_devices["assumed-" + name].survives_host =
            saved == nullptr || !saved_->reserve ||
            std::ranges::count(saved_->reserve->power_loss, name) == 0;
      }
      assume_devices_work(state, id);
    }
  }

  void add_vm(const std::string& name, const VmDeclaration& declaration) {
    const ResolvedVm policy = resolve(out_.state.config, declaration);
    VmState& vm = out_.state.vms[declaration.domain.uuid];
    vm.name = name;
    vm.size = policy.size;
    vm.declared = policy.state;
    const auto found = saved_vms_.find(name);
    if (found == saved_vms_.end()) return;
    const VmReport& saved = *found->second;
    // As in a cluster, a command stays in effect until the declared state changes.
    const bool redeclared = saved.declared && *saved.declared != policy.state;
    if (!redeclared && saved.desired != policy.state) vm.commanded = saved.desired;
    vm.guest_off = saved.state == VmStatus::stopped && saved.desired == DesiredState::running;
    if (saved.state == VmStatus::held) vm.hold = Hold{};
    if (saved.readiness) add_readiness(*saved.readiness, vm.readiness);
    if (const auto& blocker = saved.definition.start_blocked_by) bar_nodes(*blocker, vm.readiness);
    if (saved.node.empty()) return;
    const auto node = ids_.find(saved.node);
    if (node == ids_.end()) {
      add_finding(Severity::error, "vms." + name, notice::plan_vm_on_unknown_node(saved.node));
      return;
    }
    const NodeBoot host{node->second, out_.state.nodes.at(node->second).boot};
    const DomainState domain =
        saved.state == VmStatus::paused ? DomainState::paused : DomainState::running;
    vm.holders[host] = ObservedState{domain, saved.health == Health::healthy, {}};
    vm.last_host = host;
  }

  // A copy counts as usable unless the saved status shows that it is not.
  void add_mirrors() {
    if (std::ranges::count(out_.findings, Severity::error, &Finding::severity) != 0) return;
    vm_storage().assume_healthy(out_.state);
    if (saved_ == nullptr) return;
    for (const MirrorReport& saved : saved_->mirrors) {
      const auto mirror = out_.state.mirrors.find(saved.name);
      if (mirror == out_.state.mirrors.end()) continue;
      for (const MirrorCopyReport& copy : saved.copies) {
        if (copy.usable || !ids_.contains(copy.node)) continue;
        const NodeId node = ids_.at(copy.node);
        if (mirror->second.copies.contains(node)) assume_stale_copy(mirror->second, node);
      }
    }
  }

  // Nodes without a saved problem count as ready. read_status() returns each reason as one text.
  void add_readiness(const ReadinessReport& saved, VmReadiness& known) const {
    known.needs = Digest(1);
    for (const auto& [name, id] : ids_) known.ready.insert(id);
    for (const ReadinessReport::Problem& problem : saved.problems) {
      for (const NodeReport& node : saved_->nodes) {
        const auto id = problem.concerns(node) ? ids_.find(node.name) : ids_.end();
        if (id == ids_.end()) continue;
        known.ready.erase(id->second);
        NeedProblems found = known.unready.get(id->second);
        found.push_back({{}, problem.cause, problem.reason.parts.back().text});
        known.unready.insert_or_assign(id->second, std::move(found));
      }
    }
  }

  // A saved status lacks the records behind disk_blocker(), so its result bars every node instead.
  void bar_nodes(const Notice& reason, VmReadiness& known) const {
    known.needs = Digest(1);
    known.ready.clear();
    const std::string& text = reason.parts.back().text;
    for (const auto& [name, id] : ids_) {
      known.unready.insert_or_assign(id, {NeedProblem{{}, CheckCause::different_storage, text}});
    }
  }

  const StatusReport* saved_;
  OfflineState out_;
  std::map<std::string, const VmReport*> saved_vms_;
  std::map<std::string, NodeId> ids_;
};

}  // namespace

OfflineState offline_state(Configuration declared, const StatusReport* saved, QuorumDevice device) {
  return Offline(std::move(declared), saved).build(device);
}

}  // namespace clusterd
