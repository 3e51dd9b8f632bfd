#include "clusterd/adapters/http/web_socket.h"

#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <sys/socket.h>
#include <wslay/wslay.h>

namespace clusterd::http {
namespace {

constexpr std::size_t kWebSocketChunk = 64 * 1024;

// Returns the bytes that have arrived, or nullopt at the end of the stream.
std::optional<std::string_view> receive_some(int fd, std::array<char, kWebSocketChunk>& buffer) {
  const ssize_t got = ::recv(fd, buffer.data(), buffer.size(), MSG_DONTWAIT);
  if (got < 0 && errno == EAGAIN) return "";
  if (got <= 0) return std::nullopt;
  return std::string_view(buffer.data(), static_cast<std::size_t>(got));
}

// Removes from `bytes` what it has sent. Returns false if the connection is closed.
bool send_some(int fd, std::string& bytes) {
  if (bytes.empty()) return true;
  const ssize_t sent = ::send(fd, bytes.data(), bytes.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
  if (sent < 0) return errno == EAGAIN;
  bytes.erase(0, static_cast<std::size_t>(sent));
  return true;
}

bool queue_message(wslay_event_context* context, std::uint8_t opcode, std::string_view bytes) {
  const wslay_event_msg message{opcode, reinterpret_cast<const std::uint8_t*>(bytes.data()),
                                bytes.size()};
  return wslay_event_queue_msg(context, &message) == 0;
}

}  // namespace

// RFC 6455, section 4.2.2.
std::optional<std::string> web_socket_accept(std::string_view key) {
  const std::string text = std::string(key) + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
  unsigned char digest[20];
  const gnutls_datum_t raw{digest, sizeof digest};
  gnutls_datum_t encoded{};
  if (key.size() != 24 ||
      gnutls_hash_fast(GNUTLS_DIG_SHA1, text.data(), text.size(), digest) != 0 ||
      gnutls_base64_encode2(&raw, &encoded) != 0) {
    return std::nullopt;
  }
  std::string accept(reinterpret_cast<const char*>(encoded.data), encoded.size);
  gnutls_free(encoded.data);
  return accept;
}

struct WebSocket::Callbacks {
  static WebSocket& of(void* self) { return *static_cast<WebSocket*>(self); }

  static ssize_t receive(wslay_event_context* context, std::uint8_t* into, size_t room, int,
                         void* self) {
    const std::size_t size = of(self).undecoded_.copy(reinterpret_cast<char*>(into), room);
    of(self).undecoded_.remove_prefix(size);
    if (size > 0) return static_cast<ssize_t>(size);
    wslay_event_set_error(context, WSLAY_ERR_WOULDBLOCK);
    return -1;
  }

  static ssize_t send(wslay_event_context*, const std::uint8_t* data, size_t size, int,
                      void* self) {
    of(self).to_client_.append(reinterpret_cast<const char*>(data), size);
    return static_cast<ssize_t>(size);
  }

  static void begin_frame(wslay_event_context*, const wslay_event_on_frame_recv_start_arg* frame,
                          void* self) {
    of(self).in_data_frame_ = !wslay_is_ctrl_frame(frame->opcode);
    if (frame->opcode == WSLAY_TEXT_FRAME) of(self).failed_ = true;
  }

  static void take_chunk(wslay_event_context*, const wslay_event_on_frame_recv_chunk_arg* chunk,
                         void* self) {
    if (!of(self).in_data_frame_) return;
    of(self).to_stream_.append(reinterpret_cast<const char*>(chunk->data), chunk->data_length);
  }
};

WebSocket::WebSocket(Connection client, std::string_view early, Descriptor stream)
    : client_(client), stream_(std::move(stream)) {
  const wslay_event_callbacks callbacks{.recv_callback = Callbacks::receive,
                                        .send_callback = Callbacks::send,
                                        .on_frame_recv_start_callback = Callbacks::begin_frame,
                                        .on_frame_recv_chunk_callback = Callbacks::take_chunk};
  wslay_event_context* made = nullptr;
  failed_ = wslay_event_context_server_init(&made, &callbacks, this) != 0;
  if (failed_) return;
  context_ = made;
  wslay_event_config_set_no_buffering(context_, 1);
  decode(early);
}

WebSocket::~WebSocket() {
  if (context_ != nullptr) wslay_event_context_free(context_);
}

// wslay can return before it has asked for all input.
void WebSocket::decode(std::string_view bytes) {
  undecoded_ = bytes;
  while (!undecoded_.empty() && !failed_ && wslay_event_want_read(context_) != 0) {
    const std::size_t before = undecoded_.size();
    if (wslay_event_recv(context_) != 0 || undecoded_.size() == before) failed_ = true;
  }
}

// Each ping of the client adds a pong to the output.
bool WebSocket::reads_client() const {
  return to_stream_.empty() && to_client_.size() < 2 * kWebSocketChunk;
}

bool WebSocket::write_client() {
  if (client_.tls == nullptr) return send_some(client_.output, to_client_);
  while (!to_client_.empty()) {
    const ssize_t sent = gnutls_record_send(client_.tls, to_client_.data(), to_client_.size());
    if (sent <= 0) return sent == GNUTLS_E_AGAIN;
    to_client_.erase(0, static_cast<std::size_t>(sent));
  }
  return true;
}

bool WebSocket::transfer() {
  std::array<char, kWebSocketChunk> buffer;
  if (reads_client()) {
    const auto frames = receive_some(client_.input, buffer);
    if (!frames) return false;
    decode(*frames);
  }
  if (failed_) return false;
  bool open = send_some(stream_.get(), to_stream_) && wslay_event_want_read(context_) != 0;
  if (open && to_client_.empty()) {
    const auto bytes = receive_some(stream_.get(), buffer);
    open = bytes && (bytes->empty() || queue_message(context_, WSLAY_BINARY_FRAME, *bytes));
  } else if (pollfd closed{stream_.get(), 0, 0}; ::poll(&closed, 1, 0) > 0) {
    open = false;  // a client that does not read is closed together with its stream
  }
  // This has no effect if wslay has already queued its own close frame.
  if (!open) wslay_event_queue_close(context_, WSLAY_CODE_NORMAL_CLOSURE, nullptr, 0);
  return wslay_event_send(context_) == 0 && write_client() && open;
}

std::array<pollfd, 3> WebSocket::events() const {
  // poll() would report a closed socket even without any event.
  const auto watch = [](int fd, bool reads, bool writes) {
    const int wanted = (reads ? POLLIN : 0) | (writes ? POLLOUT : 0);
    return pollfd{wanted == 0 ? -1 : fd, static_cast<short>(wanted), 0};
  };
  return {watch(client_.input, reads_client(), false),
          watch(client_.output, false, !to_client_.empty()),
          watch(stream_.get(), to_client_.empty(), !to_stream_.empty())};
}

void WebSocket::ping() {
  if (!failed_ && to_client_.empty()) failed_ = !queue_message(context_, WSLAY_PING, "");
}

}  // namespace clusterd::http
