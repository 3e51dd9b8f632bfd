// The byte stream and the messages that a local client can send to the control socket.
// runs: 25000
#include <algorithm>

#include "clusterd/adapters/control/protocol.h"
#include "clusterd/base/assert.h"
#include "clusterd/codec/validate.h"
#include "clusterd/model/api/permission.h"
#include "tests/fuzz/support/fuzz.h"
#include "tests/fuzz/support/notice_checks.h"
#include "tests/fuzz/support/text_checks.h"

using namespace clusterd;

namespace {

constexpr std::size_t kLimit = 4096;

// A value has exactly one encoding.
template <class T>
void check_canonical(const std::optional<T>& value, std::string_view body) {
  if (value) CLUSTERD_ASSERT(control::encode(*value).substr(control::kHeaderSize) == body);
}

void check_body(std::string_view body) {
  const auto reply = control::decode_reply(body);
  check_canonical(reply, body);
  // Replies are not validated, so clusterctl must be able to render any notice that decodes.
  if (reply) {
    for (const Notice& notice : reply->notices) static_cast<void>(render(notice));
  }
  const auto request = control::decode_request(body);
  check_canonical(request, body);
  if (!request) return;
  if (const auto problem = validate(*request)) {
    fuzz::check_text(render(problem));
    fuzz::check_notices(problem);
  }
  // No request of an unprivileged user reaches the main loop.
  CLUSTERD_ASSERT(classify(*request).needs != Role::reader ||
                  classify(*request).kind == RequestKind::state_query);
}

}  // namespace

// The input is used twice: as one message body, and as chunks that arrive on a socket.
void fuzz_one(std::string_view input) {
  check_body(input);
  fuzz::Script script(input);
  control::MessageReader reader(kLimit);
  while (!script.at_end()) {
    const std::string chunk(script.chunk());
    for (std::string_view rest = chunk; !rest.empty();) {
      CLUSTERD_ASSERT(reader.missing() > 0 && reader.missing() <= kLimit);
      const std::size_t size = std::min(rest.size(), reader.missing());
      const auto progress = reader.append(rest.substr(0, size));
      rest.remove_prefix(size);
      if (std::holds_alternative<control::FramingError>(progress)) return;
      const auto* message = std::get_if<control::MessageReader::Complete>(&progress);
      if (message == nullptr) continue;
      CLUSTERD_ASSERT(message->body.size() <= kLimit);
      check_body(message->body);
    }
  }
}
