// The serialization of all components is slow to compile, so only this file instantiates it.
#include <utility>

#include "clusterd/base/large_sink.h"
#include "clusterd/engine/components.h"
#include "clusterd/model/serialization.h"

namespace clusterd {

std::string encode_checkpoint(const StepContext& context, const Components& components) {
  LargeSink large(context.state().vms.size() * kEstimatedVmBytes);
  SizedSink& sink = large;
  write(sink, context);
  write(sink, components);
  return std::move(sink).take();
}

bool decode_checkpoint(std::string_view bytes, StepContext& context, Components& components) {
  Reader reader(bytes, Layout::sized);
  reader.read(context);
  reader.read(components);
  const NodeIdentity& self = context.self();
  return reader.complete() && self.node != NodeId{} && self.incarnation != Incarnation{};
}

std::optional<std::string> decode_components(std::string_view bytes, Components& components) {
  Reader reader(bytes, Layout::sized);
  std::string context;  // like a string, a sized struct is a length followed by that many bytes
  reader.read(context);
  reader.read(components);
  return reader.complete() ? std::optional(std::move(context)) : std::nullopt;
}

}  // namespace clusterd
