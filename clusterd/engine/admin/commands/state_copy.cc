#include "clusterd/engine/admin/commands/state_copy.h"

#include <cstddef>
#include <tuple>
#include <utility>

namespace clusterd {
namespace {

// Updating a VM takes several times as long as copying it, because it changes the summaries.
bool is_worth_updating(std::size_t changed, const ClusterState& state) {
  constexpr std::size_t kFew = 16;
  return changed <= kFew + state.vms.size() / 8;
}

template <class Field>
auto& unless_large(Field& field) {
  if constexpr (std::is_same_v<Field, VmTable> || std::is_same_v<Field, Journal<HistoryEvent>>) {
    return std::ignore;
  } else {
    return field;
  }
}

void copy_all_but_vms_and_history(const ClusterState& from, ClusterState& to) {
  ClusterState::fields(to, [&](auto&... own) {
    auto targets = std::tie(unless_large(own)...);
    ClusterState::fields(from, [&](const auto&... values) { targets = std::tie(values...); });
  });
}

// Marks the beginning of the edits in a table. No log reaches this position, so a table that has
// lost track of the edits cannot get the mark back by being settled.
Position start_of_edits() {
  return {{}, {}, LogIndex(UINT64_MAX), {}};
}

}  // namespace

bool catch_up(ClusterState& copy, const ClusterState& source, const CopyBasis& basis) {
  std::optional<std::vector<VmId>> changed = source.vms.changed_since(basis.position);
  if (!changed || !is_worth_updating(changed->size() + basis.edited.size(), source)) return false;
  changed->insert(changed->end(), basis.edited.begin(), basis.edited.end());
  for (const VmId& id : *changed) {
    if (const auto vm = source.vms.find(id); vm != source.vms.end()) {
      copy.vms[id] = vm->second;
    } else {
      copy.vms.erase(id);
    }
  }
  // An event never changes after the entry that has recorded it.
  const auto& history = source.history;
  if (basis.next_event == 0) copy.history.clear();
  for (auto event = history.lower_bound(basis.next_event); event != history.end(); ++event) {
    copy.history[event->first] = event->second;
  }
  copy.history.keep_newest(history.size());
  copy_all_but_vms_and_history(source, copy);
  copy.settle();
  return true;
}

// There is no basis during the use, which may end with an exception.
void ScratchState::begin(const ClusterState& source) {
  const std::optional<CopyBasis> basis = std::exchange(basis_, std::nullopt);
  if (!basis || !catch_up(copy_, source, *basis)) {
    copy_ = {};  // so that two copies never exist at once
    copy_ = source;
  }
  copy_.vms.settle(start_of_edits(), copy_.feature_level);
}

// The copy must not keep declarations in memory that the replica has never had, or no longer has.
void ScratchState::end(const ClusterState& source) {
  std::optional<std::vector<VmId>> edited = copy_.vms.changed_since(start_of_edits());
  if (!edited || !is_worth_updating(edited->size(), source)) {
    copy_ = {};
    return;
  }
  copy_.config = {};
  const bool same_history = copy_.next_event == source.next_event;
  basis_ = {source.position, same_history ? source.next_event : 0, std::move(*edited)};
}

}  // namespace clusterd
