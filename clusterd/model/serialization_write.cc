#include "clusterd/model/message.h"
#include "clusterd/model/serialization.h"
#include "clusterd/model/state.h"

namespace clusterd {

template void write_parts(LevelSink<StringSink>&, const Message&);
template void write_parts(LevelSink<StringSink>&, const Configuration&);
template void write_parts(LevelSink<StringSink>&, const Declarations&);

template void write_parts(SizedSink&, const ClusterState&);
template void write_parts(SizedSink&, const Message&);
template void write_parts(SizedSink&, const Declarations&);

}  // namespace clusterd
