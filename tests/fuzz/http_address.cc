// The URL of an HTTP request. It must result in a read-only request or an error response.
// runs: 20000
#include "clusterd/adapters/http/request_line.h"
#include "clusterd/base/assert.h"
#include "clusterd/base/text.h"
#include "clusterd/model/api/permission.h"
#include "clusterd/web/api.h"
#include "tests/fuzz/support/fuzz.h"

using namespace clusterd;
using namespace clusterd::http;

void fuzz_one(std::string_view input) {
  static_cast<void>(is_own_host(input, {"n1"}));
  const auto path = decode_url(input.substr(0, input.find('?')));
  if (!path) return;
  CLUSTERD_ASSERT(is_utf8(*path) && !has_control(*path));
  HttpRequest request{*path, {}, {}};
  while (input.find_first_of("?&") != input.npos) {
    input.remove_prefix(input.find_first_of("?&") + 1);
    const std::string_view pair = input.substr(0, input.find('&'));
    const auto name = decode_url(pair.substr(0, pair.find('=')));
    const auto value = decode_url(pair.substr(std::min(pair.find('='), pair.size() - 1) + 1));
    if (!name || !value) return;
    request.query.emplace_back(*name, *value);
  }
  const auto wanted = web::api_request(request);
  if (const auto* parsed = std::get_if<ControlRequest>(&wanted)) {
    CLUSTERD_ASSERT(classify(*parsed).needs == Role::reader);
  } else {
    CLUSTERD_ASSERT(std::get<HttpResponse>(wanted).status >= 400);
  }
}
