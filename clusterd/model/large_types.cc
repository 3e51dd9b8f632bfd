// The only instantiation of the large variants, and the special members of the large structs.
#include "clusterd/base/large_struct.h"
#include "clusterd/base/large_variant_members.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/effect.h"
#include "clusterd/model/event.h"
#include "clusterd/model/message.h"
#include "clusterd/model/state.h"

namespace clusterd {

template class LargeVariant<BodyTypes>;
template class LargeVariant<ControlRequestTypes>;
template class LargeVariant<EffectTypes>;
template class LargeVariant<EventTypes>;

CLUSTERD_DEFINE_LARGE_STRUCT(ClusterState);
CLUSTERD_DEFINE_LARGE_STRUCT(Configuration);
CLUSTERD_DEFINE_LARGE_STRUCT(Declarations);
CLUSTERD_DEFINE_LARGE_STRUCT(NodeState);
CLUSTERD_DEFINE_LARGE_STRUCT(VmState);

}  // namespace clusterd
