// VmTable holds the state of all VMs, and summaries that spare its users a walk over all of them.
//
// Every mutable access to a VM marks it as touched and takes it out of the summaries. settle() puts
// the touched VMs back. A query combines the summaries with the touched VMs, so its answer is right
// for any table, and only its cost depends on when the table was settled. In a table that has never
// been settled, all VMs count as touched. Summaries are neither encoded nor compared.
//
// References stay valid until their VM is erased, but nothing may be changed through a reference
// that was obtained before the last settle(). Const methods may be called from several threads.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/flat_map.h"
#include "clusterd/model/cluster/membership.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/vm_state.h"

namespace clusterd {

// The sets of VMs that the table maintains. Membership depends on nothing but the VmState.
enum class VmSet : std::uint8_t {
  busy,       // has an open operation or a stale target
  awaiting,   // a node has not yet reported on it
  tombstone,  // deleted, but a node may still run it
  // Should be started, stopped or restarted, is unhealthy, or has had a stop that failed.
  unconverged,
  // Has a requested migration, is away from its home node, or is paused by an I/O error.
  misplaced,
  failing,         // a holder reports the guest as suspect or unhealthy
  activating,      // lists resources that are activated for it
  restoring,       // has an unfinished restore
  untracked,       // may have unused bitmaps
  changed,         // has a holder, and declared changes that have not taken effect
  redefined,       // has recorded changes, with which its devices differ from the declared ones
  fault_tolerant,  // is declared as fault tolerant, or still runs as such
  count,           // not a set
};

[[nodiscard]] bool is_in(VmSet set, const VmState& vm);

// The sum of VmState::size over some VMs.
struct VmUsage {
  std::uint64_t memory = 0;
  std::uint64_t vcpus = 0;
  std::uint64_t vms = 0;

  friend bool operator==(const VmUsage&, const VmUsage&) = default;
};

// The replicas compare a digest of their states at every log index that is a multiple of this.
inline constexpr std::uint64_t kDigestInterval = 64;

class VmTable {
  using Map = std::map<VmId, VmState>;
  using Group = std::variant<VmSet, NodeId>;

 public:
  using key_type = VmId;
  using mapped_type = VmState;
  using value_type = Map::value_type;
  using const_iterator = Map::const_iterator;
  class Selection;

  // ---- Reading, as in std::map. Iteration is always read-only. ----

  [[nodiscard]] const_iterator begin() const { return vms_.begin(); }
  [[nodiscard]] const_iterator end() const { return vms_.end(); }
  [[nodiscard]] std::size_t size() const { return vms_.size(); }
  [[nodiscard]] bool empty() const { return vms_.empty(); }
  [[nodiscard]] bool contains(const VmId& id) const { return vms_.contains(id); }
  [[nodiscard]] const_iterator find(const VmId& id) const { return vms_.find(id); }
  [[nodiscard]] const_iterator upper_bound(const VmId& id) const { return vms_.upper_bound(id); }
  [[nodiscard]] const VmState& at(const VmId& id) const { return vms_.at(id); }

  // ---- Writing, as in std::map. Each call touches the VM. ----

  // The result gives access to this VM only, and must not be advanced.
  [[nodiscard]] Map::iterator find(const VmId& id);
  VmState& at(const VmId& id);
  VmState& operator[](const VmId& id) { return try_emplace(id).first->second; }
  std::pair<Map::iterator, bool> try_emplace(const VmId& id);
  std::size_t erase(VmId id);
  void clear() { edit_all().clear(); }
  // Touches all VMs, so that queries and the next settle() take O(VMs). To change a few VMs in a
  // loop, iterate read-only and call at() for those.
  [[nodiscard]] Map& edit_all();

  // ---- Summaries. Each query also takes time for every touched VM. ----

  // Return the VMs of a set, or those that have a holder on any boot of a node, in the order of
  // their ids. The ranges are lazy, and take O(log VMs) for each element. VMs may be changed or
  // erased during the iteration, which continues after the id of the current one.
  [[nodiscard]] Selection in(VmSet set) const;
  [[nodiscard]] Selection on(NodeId node) const;
  [[nodiscard]] std::size_t count(VmSet set) const;
  // Returns the usage of on(node). A VM counts once, even if several boots of the node hold it.
  [[nodiscard]] VmUsage usage(NodeId node) const;
  // Returns the boots that hold a VM, with the number of their VMs.
  [[nodiscard]] FlatMap<NodeBoot, std::size_t> holders() const;
  // Returns a hash of all VMs as they are encoded at this feature level, without notices.
  [[nodiscard]] Digest digest(std::uint32_t feature_level) const;
  // Returns, in ascending order, every VM that may have been changed, added or erased since the
  // table was settled at `position`. Returns nullopt if that is not known: the position is too old
  // or belongs to another history, or all VMs were touched.
  [[nodiscard]] std::optional<std::vector<VmId>> changed_since(const Position& position) const;

  // Adds the touched VMs to the summaries. The replica calls this after each log entry.
  void settle(const Position& position, std::uint32_t feature_level);
  // Returns whether the summaries agree with a recomputation. O(VMs); for tests.
  [[nodiscard]] bool is_consistent() const;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    if constexpr (std::is_const_v<Self>) {
      f(s.vms_);
    } else {
      f(s.edit_all());
    }
  }
  friend bool operator==(const VmTable& a, const VmTable& b) { return a.vms_ == b.vms_; }

 private:
  // Covers exactly the VMs that are not touched.
  struct Summary {
    std::uint32_t feature_level = 0;
    // The sum of the digests of the VMs, except for `unhashed`. Hundreds of nodes report on a new
    // VM, and hashing it after each report would be most of that work.
    std::uint64_t digest = 0;
    std::set<VmId> unhashed;  // may include touched and erased VMs
    std::map<Group, std::set<VmId>> groups;
    FlatMap<NodeId, VmUsage> usage;
    FlatMap<NodeBoot, std::size_t> holders;

    void add(const value_type& vm);
    void hash(const Map& vms);  // precondition: no VM is touched
    void remove(const value_type& vm);
    friend bool operator==(const Summary&, const Summary&) = default;
  };
  // Either a call of settle(), or a VM that the next such call in the list has found touched.
  using Change = std::variant<Position, VmId>;

  void touch(const VmId& id);
  template <class F>
  void for_each_touched(F&& visit) const;
  // Returns the first VM of the group whose id is greater than `after`, or null.
  [[nodiscard]] const value_type* next(const Group& group, std::optional<VmId> after) const;

  Map vms_;
  std::optional<Summary> summary_;  // nullopt: all VMs are touched
  std::set<VmId> touched_;          // includes erased VMs; empty without a summary
  std::deque<Change> changes_;      // the most recent ones, oldest first
};

// A range of (id, state) pairs. It refers to its table, which must outlive it.
class VmTable::Selection {
 public:
  class Iterator {
   public:
    using value_type = VmTable::value_type;
    using difference_type = std::ptrdiff_t;

    Iterator() = default;
    Iterator(const VmTable& table, Group group) : table_(&table), group_(group) { seek({}); }

    const value_type& operator*() const { return *vm_; }
    const value_type* operator->() const { return vm_; }
    Iterator& operator++() {
      seek(id_);
      return *this;
    }
    Iterator operator++(int) { return std::exchange(*this, ++Iterator(*this)); }
    friend bool operator==(const Iterator& a, const Iterator& b) { return a.vm_ == b.vm_; }

   private:
    void seek(std::optional<VmId> after) {
      vm_ = table_->next(group_, after);
      if (vm_ != nullptr) id_ = vm_->first;
    }

    const VmTable* table_ = nullptr;
    Group group_;
    const value_type* vm_ = nullptr;
    VmId id_;
  };

  Selection(const VmTable& table, Group group) : table_(&table), group_(group) {}

  [[nodiscard]] Iterator begin() const { return {*table_, group_}; }
  [[nodiscard]] Iterator end() const { return {}; }
  [[nodiscard]] bool empty() const { return begin() == end(); }

 private:
  const VmTable* table_;
  Group group_;
};

}  // namespace clusterd
