#include "clusterd/model/vm/need_notice.h"

#include "clusterd/notices/readiness.h"

namespace clusterd {

Notice describe_need(const Need& need, CheckCause cause, const std::string& detail,
                     const std::string& vm) {
  const std::string kind(yaml_value(need.kind));
  switch (cause) {
    case CheckCause::none:
    case CheckCause::undetermined:
      break;
    case CheckCause::storage_unproven:
      return notice::need_storage_unproven(need.name, detail);
    case CheckCause::contended:
      return notice::need_contended();
    case CheckCause::timeout:
      return notice::need_check_timeout(kind, need.name);
    case CheckCause::rejected:
      return notice::need_rejected(detail);
    case CheckCause::in_use:
      return notice::need_in_use(kind, need.name, detail);
    case CheckCause::insufficient:
      if (need.kind != NeedKind::huge_pages)
        return notice::need_unsuitable(kind, need.name, detail);
      return notice::need_insufficient(Bytes{need.bytes}, need.name);
    case CheckCause::unreachable:
      return notice::need_unreachable(kind, need.name, detail);
    case CheckCause::read_only:
      return notice::need_read_only(kind, need.name, detail);
    case CheckCause::no_access:
      return notice::need_no_access(kind, need.name, detail);
    case CheckCause::inactive:
      return notice::need_inactive(kind, need.name, detail);
    case CheckCause::missing:
      return notice::need_missing(kind, need.name, detail);
    case CheckCause::no_uplink:
      return notice::need_no_uplink(kind, need.name, detail);
    case CheckCause::different_storage:
      return notice::need_different_storage(need.name, vm);
    case CheckCause::lacks_plan:
      return notice::need_lacks_plan(need.name, detail, vm);
    case CheckCause::replaced:
      return notice::need_replaced(need.name, detail, vm);
    case CheckCause::partly_restored:
      return notice::need_partly_restored(need.name, vm);
    case CheckCause::outdated_copy:
      return notice::need_outdated_copy(need.name, vm);
  }
  return notice::need_undetermined(kind, need.name, detail);
}

}  // namespace clusterd
