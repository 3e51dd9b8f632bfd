#include "clusterd/engine/data/backup/guest_thawer.h"

#include <algorithm>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/notices/backup.h"

namespace clusterd {

bool GuestThawer::is_thawing(const VmId& vm) const {
  const auto guest = guests_.find(vm);
  return guest != guests_.end() && guest->second.requested;
}

bool GuestThawer::is_idle() const {
  return std::none_of(guests_.begin(), guests_.end(),
                      [](const auto& guest) { return guest.second.requested; });
}

void GuestThawer::on_job_skipped(const VmId& vm, const OpId& job) {
  if (!is_thawing(vm)) guests_[vm] = Guest{job, true};
}

void GuestThawer::on(StepContext& context, const GuestThawed& event) {
  const auto found = guests_.find(event.vm);
  if (found == guests_.end()) return;
  Guest& guest = found->second;
  guest.requested = false;
  guest.thawed = event.thawed;
  if (event.thawed) return;
  guest.next_try = context.now() + backoff(Duration(500), Duration(5000), ++guest.failures);
  const auto vm = context.state().vms.find(event.vm);
  if (guest.failures == 1 && vm != context.state().vms.end()) {
    context.log(notice::backup_thaw_failed(vm->second.name, event.detail));
  }
}

void GuestThawer::reconcile(StepContext& context,
                            const std::function<bool(const VmId&)>& may_freeze) {
  const ClusterState& state = context.state();
  const auto& intents = state.backups.freezes;
  std::erase_if(guests_, [&](const auto& guest) {
    const auto intent = intents.find(guest.first);
    return !guest.second.requested &&
           (intent == intents.end() || intent->second.job != guest.second.job);
  });
  for (const auto& [vm, intent] : intents) {
    const auto known = guests_.find(vm);
    if (known != guests_.end() && known->second.requested) continue;
    if (known != guests_.end() && known->second.thawed) {
      if (context.follows_log()) context.propose(ReportThawed{vm, intent.job});
      continue;
    }
    const auto& holders = state.vms.at(vm).holders;
    const auto here = holders.find(context.self_boot());
    if (here == holders.end() || !is_active(here->second.state) || may_freeze(vm)) continue;
    Guest& guest = guests_.try_emplace(vm, Guest{intent.job}).first->second;
    if (context.now() < guest.next_try) {
      context.wake_at(guest.next_try);
    } else {
      guest.requested = true;
      context.emit(ThawGuest{vm});
    }
  }
}

}  // namespace clusterd
