// Brings an earlier copy of the state up to date, in a time that follows the number of VMs that
// have changed. A new copy of 10,000 VMs costs more than the rest of a change of one VM.
#pragma once

#include <cstdint>
#include <optional>
#include <type_traits>
#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

// Describes how a copy relates to its source.
struct CopyBasis {
  Position position;             // of the source, when the copy was equal to it
  std::uint64_t next_event = 0;  // the copy has the history before this event; 0: it may not
  std::vector<VmId> edited{};    // the VMs that were changed in the copy since then
};

// Makes `copy` equal to `source`, and settles it. Returns false and changes nothing if a new copy
// is cheaper, or if `source` does not know its changes since the basis (VmTable::changed_since).
[[nodiscard]] bool catch_up(ClusterState& copy, const ClusterState& source, const CopyBasis& basis);

// A copy on which changes are tried out, and which is reused for the next attempt. No result
// depends on what it holds, so it is not part of a checkpoint.
class ScratchState {
 public:
  // A scratch state is as large as the replica, so it should be freed after this long without use.
  static constexpr Duration kLifetime{60000};

  // Calls `use` with a copy of `source`, which it may change, and returns its result. The sources
  // of all calls must be states that a replica has had, or unchanged copies of such states.
  template <class Use>
  std::invoke_result_t<Use, ClusterState&> with_copy_of(const ClusterState& source, Use use) {
    begin(source);
    auto result = use(copy_);
    end(source);
    return result;
  }

 private:
  void begin(const ClusterState& source);
  void end(const ClusterState& source);

  ClusterState copy_;
  std::optional<CopyBasis> basis_;  // nullopt: `copy_` cannot be reused
};

}  // namespace clusterd
