// VmScope names the VMs that a component has to examine again: some, or all. It lets the work of a
// round follow the size of a change and not the number of VMs.
#pragma once

#include <set>
#include <utility>

#include "clusterd/base/fields.h"
#include "clusterd/model/vm/vm_table.h"

namespace clusterd {

class VmScope {
 public:
  VmScope() = default;
  explicit VmScope(const VmId& id) : ids_{id} {}
  [[nodiscard]] static VmScope all() {
    VmScope scope;
    scope.all_ = true;
    return scope;
  }

  void add(const VmId& id) {
    if (!all_) ids_.insert(id);
  }
  void add(const VmScope& other) {
    all_ = all_ || other.all_;
    if (all_) return ids_.clear();
    ids_.insert(other.ids_.begin(), other.ids_.end());
  }
  // Returns the scope, and leaves it empty.
  [[nodiscard]] VmScope take() { return std::exchange(*this, {}); }

  [[nodiscard]] bool is_all() const { return all_; }
  [[nodiscard]] bool empty() const { return !all_ && ids_.empty(); }

  // Calls `visit(id, state)` for each VM of the scope that is in `vms`, in the order of their ids.
  template <class F>
  void for_each(const VmTable& vms, F&& visit) const {
    if (all_) {
      for (const auto& [id, vm] : vms) visit(id, vm);
    }
    for (const VmId& id : ids_) {
      if (const auto vm = vms.find(id); vm != vms.end()) visit(id, vm->second);
    }
  }

  // Returns the VMs of the scope that are keys of `known`, a set or a map, but are not in `vms`.
  template <class Known>
  [[nodiscard]] std::set<VmId> deleted(const VmTable& vms, const Known& known) const {
    std::set<VmId> found;
    for (auto entry = known.begin(); all_ && entry != known.end(); ++entry) {
      if (!vms.contains(key_in(*entry))) found.insert(key_in(*entry));
    }
    for (const VmId& id : ids_) {
      if (known.contains(id) && !vms.contains(id)) found.insert(id);
    }
    return found;
  }
  // Erases those VMs from `known`.
  template <class Known>
  void erase_deleted(const VmTable& vms, Known& known) const {
    for (const VmId& id : deleted(vms, known)) known.erase(id);
  }

  CLUSTERD_FIELDS(s.all_, s.ids_);

 private:
  static const VmId& key_in(const VmId& id) { return id; }
  template <class T>
  static const VmId& key_in(const std::pair<const VmId, T>& entry) {
    return entry.first;
  }

  bool all_ = false;
  std::set<VmId> ids_;  // empty if all_ is set
};

}  // namespace clusterd
