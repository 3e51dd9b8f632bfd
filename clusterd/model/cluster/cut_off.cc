#include "clusterd/model/cluster/cut_off.h"

#include "clusterd/notices/fencing.h"

namespace clusterd {

Notice describe_cut_off(const CutOff& node) {
  if (node.two_node) return notice::isolation_fence_race();
  const Notice local =
      node.reset ? notice::isolation_resets_node(*node.reset) : notice::isolation_freezes_node();
  if (!node.fenceable) return notice::isolation_needs_operator(local);
  return notice::isolation_recovered(local, node.elsewhere);
}

}  // namespace clusterd
