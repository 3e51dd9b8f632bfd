// A notification of Alertmanager. It may only set or clear a condition, once for each node.
// runs: 20000
#include <set>

#include "clusterd/base/assert.h"
#include "clusterd/notices/render.h"
#include "clusterd/web/alert_webhook.h"
#include "tests/fuzz/support/fuzz.h"
#include "tests/fuzz/support/text_checks.h"

using namespace clusterd;

void fuzz_one(std::string_view input) {
  const auto parsed = web::parse_alerts(input);
  if (const auto* rejection = std::get_if<Notice>(&parsed)) {
    return fuzz::check_text(render(*rejection));
  }
  std::set<std::pair<std::string, std::string>> seen;
  for (const NodeCommand& command : std::get<std::vector<NodeCommand>>(parsed)) {
    CLUSTERD_ASSERT(command.kind == NodeCommandKind::set_condition ||
                    command.kind == NodeCommandKind::clear_condition);
    CLUSTERD_ASSERT(is_name(command.condition));
    CLUSTERD_ASSERT(seen.emplace(command.name, command.condition).second);
    if (!command.reason.empty()) fuzz::check_text(command.reason);
  }
  CLUSTERD_ASSERT(!seen.empty() && seen.size() <= web::kMaxAlerts);
}
