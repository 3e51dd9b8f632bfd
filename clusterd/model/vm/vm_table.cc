#include "clusterd/model/vm/vm_table.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "clusterd/model/state_digest.h"

namespace clusterd {

bool is_in(VmSet set, const VmState& vm) {
  switch (set) {
    case VmSet::busy:
      return vm.operation || vm.stale_target;
    case VmSet::awaiting:
      return !vm.awaiting.empty();
    case VmSet::tombstone:
      return vm.tombstone;
    case VmSet::unconverged:
      if (vm.next_stop != ClusterTime{}) return true;
      if (vm.holders.empty()) return should_run(vm);
      return desired(vm) == DesiredState::stopped || vm.restart_requested ||
             std::ranges::any_of(vm.holders, [](const auto& holder) {
               return holder.second.health == Health::unhealthy;
             });
    case VmSet::misplaced:
      return vm.migration.requested || vm.migration.home ||
             std::ranges::any_of(vm.holders, [](const auto& holder) {
               return holder.second.state == DomainState::paused_io_error;
             });
    case VmSet::failing:
      return std::any_of(vm.holders.begin(), vm.holders.end(), [](const auto& holder) {
        return holder.second.health == Health::suspect || holder.second.health == Health::unhealthy;
      });
    case VmSet::activating:
      return !vm.definition.resources.empty();
    case VmSet::restoring:
      return vm.disks.restore.has_value();
    case VmSet::untracked:
      return vm.disks.tracking_ended;
    case VmSet::changed:
      return vm.live.task || ((vm.live.pending || !vm.live.offline.empty()) && !vm.holders.empty());
    case VmSet::redefined:
      return vm.definition.effective.has_value();
    case VmSet::fault_tolerant:
      return vm.fault_tolerance && (vm.fault_tolerance->declared || vm.fault_tolerance->run);
    case VmSet::count:
      break;
  }
  return false;
}

namespace {

bool has_holder_on(const VmState& vm, NodeId node) {
  const auto holder = vm.holders.lower_bound({node, BootId{}});  // the nil boot sorts first
  return holder != vm.holders.end() && holder->first.node == node;
}

template <class F>
void for_each_set_of(const VmState& vm, F&& visit) {
  for (int i = 0; i < static_cast<int>(VmSet::count); ++i) {
    if (is_in(static_cast<VmSet>(i), vm)) visit(static_cast<VmSet>(i));
  }
}

void add_usage(VmUsage& usage, const Resources& size) {
  usage = {usage.memory + size.memory, usage.vcpus + size.vcpus, usage.vms + 1};
}

}  // namespace

void VmTable::Summary::add(const value_type& vm) {
  unhashed.insert(vm.first);
  for_each_set_of(vm.second, [&](VmSet set) { groups[set].insert(vm.first); });
  for (const auto& [host, observed] : vm.second.holders) {
    ++holders[host];
    if (groups[host.node].insert(vm.first).second) add_usage(usage[host.node], vm.second.size);
  }
}

void VmTable::Summary::hash(const Map& vms) {
  for (const VmId& id : std::exchange(unhashed, {})) {
    const auto vm = vms.find(id);
    if (vm != vms.end()) digest += vm_digest(id, vm->second, feature_level).value;
  }
}

// Empty entries are erased, so that the result equals a summary that never had the VM.
void VmTable::Summary::remove(const value_type& vm) {
  const auto leave = [&](const Group& group) {
    std::set<VmId>& members = groups[group];
    const bool was_member = members.erase(vm.first) > 0;
    if (members.empty()) groups.erase(group);
    return was_member;
  };
  if (!unhashed.contains(vm.first)) digest -= vm_digest(vm.first, vm.second, feature_level).value;
  for_each_set_of(vm.second, leave);
  const Resources& size = vm.second.size;
  for (const auto& [host, observed] : vm.second.holders) {
    if (--holders[host] == 0) holders.erase(host);
    if (!leave(host.node)) continue;
    VmUsage& used = usage[host.node];
    used = {used.memory - size.memory, used.vcpus - size.vcpus, used.vms - 1};
    if (used.vms == 0) usage.erase(host.node);
  }
}

void VmTable::touch(const VmId& id) {
  if (!summary_ || !touched_.insert(id).second) return;
  if (const auto vm = vms_.find(id); vm != vms_.end()) summary_->remove(*vm);
}

template <class F>
void VmTable::for_each_touched(F&& visit) const {
  if (!summary_) std::for_each(vms_.begin(), vms_.end(), visit);
  for (const VmId& id : touched_) {
    if (const auto vm = vms_.find(id); vm != vms_.end()) visit(*vm);
  }
}

VmTable::Map::iterator VmTable::find(const VmId& id) {
  const auto vm = vms_.find(id);
  if (vm != vms_.end()) touch(id);
  return vm;
}

VmState& VmTable::at(const VmId& id) {
  VmState& vm = vms_.at(id);
  touch(id);
  return vm;
}

std::pair<VmTable::Map::iterator, bool> VmTable::try_emplace(const VmId& id) {
  touch(id);
  return vms_.try_emplace(id);
}

std::size_t VmTable::erase(VmId id) {
  touch(id);
  return vms_.erase(id);
}

VmTable::Map& VmTable::edit_all() {
  summary_.reset();
  touched_.clear();
  changes_.clear();
  return vms_;
}

VmTable::Selection VmTable::in(VmSet set) const {
  return {*this, set};
}

VmTable::Selection VmTable::on(NodeId node) const {
  return {*this, node};
}

const VmTable::value_type* VmTable::next(const Group& group, std::optional<VmId> after) const {
  const auto rest_of = [&](const auto& sorted) {
    return after ? sorted.upper_bound(*after) : sorted.begin();
  };
  const auto belongs = [&](const value_type& vm) {
    const auto* set = std::get_if<VmSet>(&group);
    return set ? is_in(*set, vm.second) : has_holder_on(vm.second, std::get<NodeId>(group));
  };
  if (!summary_) {
    const auto vm = std::find_if(rest_of(vms_), vms_.end(), belongs);
    return vm == vms_.end() ? nullptr : &*vm;
  }
  const VmId* settled = nullptr;
  if (const auto members = summary_->groups.find(group); members != summary_->groups.end()) {
    if (const auto id = rest_of(members->second); id != members->second.end()) settled = &*id;
  }
  for (auto id = rest_of(touched_); id != touched_.end() && (!settled || *id < *settled); ++id) {
    if (const auto vm = vms_.find(*id); vm != vms_.end() && belongs(*vm)) return &*vm;
  }
  return settled ? &*vms_.find(*settled) : nullptr;
}

std::size_t VmTable::count(VmSet set) const {
  std::size_t count = 0;
  if (summary_ && summary_->groups.contains(set)) count = summary_->groups.at(set).size();
  for_each_touched([&](const value_type& vm) { count += is_in(set, vm.second) ? 1 : 0; });
  return count;
}

VmUsage VmTable::usage(NodeId node) const {
  VmUsage usage;
  if (summary_ && summary_->usage.contains(node)) usage = summary_->usage.at(node);
  for_each_touched([&](const value_type& vm) {
    if (has_holder_on(vm.second, node)) add_usage(usage, vm.second.size);
  });
  return usage;
}

FlatMap<NodeBoot, std::size_t> VmTable::holders() const {
  FlatMap<NodeBoot, std::size_t> holders;
  if (summary_) holders = summary_->holders;
  for_each_touched([&](const value_type& vm) {
    for (const auto& [host, observed] : vm.second.holders) ++holders[host];
  });
  return holders;
}

Digest VmTable::digest(std::uint32_t feature_level) const {
  std::uint64_t sum = 0;
  const auto add = [&](const value_type& vm) {
    sum += vm_digest(vm.first, vm.second, feature_level).value;
  };
  if (summary_ && summary_->feature_level == feature_level) {
    sum = summary_->digest;
    for_each_touched(add);
    for (const VmId& id : summary_->unhashed) {
      const auto vm = vms_.find(id);
      if (vm != vms_.end() && !touched_.contains(id)) add(*vm);
    }
  } else {
    std::for_each(vms_.begin(), vms_.end(), add);
  }
  return Digest(sum);
}

std::optional<std::vector<VmId>> VmTable::changed_since(const Position& position) const {
  const auto mark = std::find(changes_.rbegin(), changes_.rend(), Change(position));
  if (mark == changes_.rend()) return std::nullopt;
  std::vector<VmId> changed(touched_.begin(), touched_.end());
  for (auto change = mark.base(); change != changes_.end(); ++change) {
    if (const auto* id = std::get_if<VmId>(&*change)) changed.push_back(*id);
  }
  std::sort(changed.begin(), changed.end());
  changed.erase(std::unique(changed.begin(), changed.end()), changed.end());
  return changed;
}

void VmTable::settle(const Position& position, std::uint32_t feature_level) {
  if (summary_ && summary_->feature_level == feature_level) {
    for_each_touched([&](const value_type& vm) { summary_->add(vm); });
  } else {
    summary_.emplace(Summary{feature_level, 0, {}, {}, {}, {}});
    for (const value_type& vm : vms_) summary_->add(vm);
  }
  // A position is marked only once. Later changes at the same position count as changes since then.
  const auto last = std::find_if(changes_.rbegin(), changes_.rend(), [](const Change& change) {
    return std::holds_alternative<Position>(change);
  });
  const bool is_marked = last != changes_.rend() && std::get<Position>(*last) == position;
  std::copy(touched_.begin(), touched_.end(), std::back_inserter(changes_));
  touched_.clear();
  if (position.index.value % kDigestInterval == 0) summary_->hash(vms_);
  if (!is_marked) changes_.emplace_back(position);
  // A reader that is further behind than this loses little by reading all VMs.
  constexpr std::size_t kMinChanges = 64;
  while (changes_.size() > std::max(kMinChanges, vms_.size())) changes_.pop_front();
}

bool VmTable::is_consistent() const {
  if (!summary_) return true;
  Summary expected{summary_->feature_level, 0, {}, {}, {}, {}};
  for (const value_type& vm : vms_) {
    if (touched_.contains(vm.first)) continue;
    expected.add(vm);
    if (summary_->unhashed.contains(vm.first)) continue;
    expected.digest += vm_digest(vm.first, vm.second, expected.feature_level).value;
  }
  expected.unhashed = summary_->unhashed;
  return expected == *summary_;
}

}  // namespace clusterd
