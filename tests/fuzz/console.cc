// The input of a graphical console: a client's WebSocket frames, the messages of another daemon,
// and the XML of a domain.
// runs: 20000
#include <sys/socket.h>

#include "clusterd/adapters/console/peer.h"
#include "clusterd/adapters/http/web_socket.h"
#include "clusterd/base/serialize.h"
#include "clusterd/domain/screen.h"
#include "clusterd/notices/render.h"
#include "tests/fuzz/support/fuzz.h"

using namespace clusterd;

namespace {

// Returns what reaches the stream if the first `early` bytes arrive with the HTTP request, or
// nullopt if the WebSocket ends.
std::optional<std::string> unframed(std::string_view frames, std::size_t early) {
  int client[2];
  int stream[2];
  CLUSTERD_ASSERT(::socketpair(AF_UNIX, SOCK_STREAM, 0, client) == 0);
  CLUSTERD_ASSERT(::socketpair(AF_UNIX, SOCK_STREAM, 0, stream) == 0);
  const Descriptor owned[] = {Descriptor(client[0]), Descriptor(client[1]), Descriptor(stream[1])};
  http::WebSocket socket({client[0], client[0]}, frames.substr(0, early), Descriptor(stream[0]));
  const std::string_view rest = frames.substr(early);
  CLUSTERD_ASSERT(::send(client[1], rest.data(), rest.size(), 0) == std::ssize(rest));
  if (!socket.transfer() || !socket.transfer()) return std::nullopt;
  std::string bytes(frames.size(), '\0');
  const ssize_t got = ::recv(stream[1], bytes.data(), bytes.size(), MSG_DONTWAIT);
  return bytes.substr(0, got < 0 ? 0 : static_cast<std::size_t>(got));
}

}  // namespace

void fuzz_one(std::string_view input) {
  input = input.substr(0, console::Channel::kChunk);
  const auto whole = unframed(input, 0);
  const auto split = unframed(input, input.size() / 2);
  // wslay checks the UTF-8 of a close frame without the first two bytes of each read. The split
  // can therefore decide whether an invalid one ends the WebSocket before it is complete.
  const bool may_be_closing = input.find('\x88') != input.npos && (!whole || !split);
  CLUSTERD_ASSERT(whole == split || may_be_closing);
  if (const auto accept = http::web_socket_accept(input)) CLUSTERD_ASSERT(accept->size() == 28);
  if (const auto request = from_bytes<console::PeerRequest>(input)) {
    CLUSTERD_ASSERT(to_bytes(*request) == input);
  }
  if (const auto remote = from_bytes<LoadCurves>(input)) {
    LoadCurves own;
    own.merge(*remote);
    CLUSTERD_ASSERT(own.curves.size() == kLoadMetrics && own.curves[0].size() == kGraphSteps);
  }
  if (const auto rejection = from_bytes<std::optional<Notice>>(input)) (void)render(*rejection);
  if (const auto screen = domain::find_screen(input)) CLUSTERD_ASSERT(screen->index < input.size());
}
