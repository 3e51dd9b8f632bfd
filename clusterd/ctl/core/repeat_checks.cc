#include "clusterd/ctl/core/repeat_checks.h"

#include <algorithm>

#include "clusterd/model/vm/readiness.h"

namespace clusterd::ctl {

ControlReply repeat_checks(Options options) {
  options.timeout = std::min(options.timeout, 4 * kResourceCheckTimeout);
  options.quiet = true;
  return send_request(options, ClusterCommand{ClusterCommandKind::recheck});
}

}  // namespace clusterd::ctl
