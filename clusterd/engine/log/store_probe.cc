#include "clusterd/engine/log/store_probe.h"

#include "clusterd/model/cluster/node_name.h"
#include "clusterd/notices/replica.h"

namespace clusterd {

void StoreProbe::on(StepContext& context, const StoreSynced& event) {
  due_ = context.now() + kInterval;
  if (!event.ok) {
    problem_ = event.problem;
  } else if (!context.stopping()) {
    context.emit(Exit{1, notice::exit_store_writable()});
  }
}

void StoreProbe::reconcile(StepContext& context) {
  if (!due_) return;
  if (context.now() < *due_) return context.wake_at(*due_);
  due_.reset();
  context.emit(ProbeStore{});
}

Notice StoreProbe::alarm(const StepContext& context) const {
  return notice::alarm_state_unwritable(node_name(context.state(), context.self().node), problem_);
}

}  // namespace clusterd
