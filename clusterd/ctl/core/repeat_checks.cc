#include "clusterd/ctl/core/repeat_checks.h"

#include <algorithm>

#include "clusterd/model/vm/readiness.h"

namespace clusterd::ctl {

ControlReply repeat_checks(Options options, bool with_xml) {
  options.timeout = std::min(options.timeout, 4 * kResourceCheckTimeout);
  options.quiet = true;
  return send_request(options, ClusterCommand{ClusterCommandKind::recheck, "", with_xml});
}

}  // namespace clusterd::ctl
