// A POST request: its path, a line break and its body. The result must be an error, a command for
// operators, a command that needs a typed name, or the export of the configuration.
// runs: 20000
#include "clusterd/adapters/http/request_line.h"
#include "clusterd/base/assert.h"
#include "clusterd/model/api/permission.h"
#include "clusterd/web/actions.h"
#include "tests/fuzz/support/fuzz.h"

using namespace clusterd;

void fuzz_one(std::string_view input) {
  CLUSTERD_ASSERT(input.find(http::bearer_token(input)) != input.npos);
  const std::size_t end = input.find('\n');
  const std::string_view body = end == input.npos ? "" : input.substr(end + 1);
  const auto path = http::decode_url(input.substr(0, end));
  const auto target = path ? web::find_action(*path) : std::nullopt;
  if (!target) return;
  const auto result = web::action_request(*target, body);
  if (const auto* problem = std::get_if<Notice>(&result)) {
    CLUSTERD_ASSERT(!web::api_error(400, *problem).body.empty());
    return;
  }
  const Role needs = classify(std::get<ControlRequest>(result)).needs;
  CLUSTERD_ASSERT(needs == web::role_for(*target->action));
  const web::Arguments given(web::parse_body(body).value());
  const bool exports = target->action->preview == web::Preview::yaml;
  const bool is_typed = !given.text("confirm").empty();
  CLUSTERD_ASSERT(needs == (exports || is_typed ? Role::administrator : Role::operator_));
}
