#include "resource-agents/probes/net_client.h"

#include <fmt/core.h>
#include <string.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <string_view>
#include <utility>

#include "clusterd/base/assert.h"

namespace clusterd::probes {
namespace {

constexpr std::size_t kMaxHttpBytes = 64 * 1024;  // for the headers and for the body
constexpr std::size_t kMaxHeartbeatBytes = 256;

ProbeResult passed(std::string detail) {
  return {ProbeResult::Kind::passed, std::move(detail)};
}
ProbeResult failed(std::string detail) {
  return {ProbeResult::Kind::failed, std::move(detail)};
}

// Returns true for an errno that indicates a problem of this node, not of the guest.
bool is_local_error(int error) {
  switch (error) {
    case EMFILE:
    case ENFILE:
    case ENOBUFS:
    case ENOMEM:
    case EADDRNOTAVAIL:
    case ENETDOWN:
    case ENETUNREACH:
      return true;
    default:
      return false;
  }
}

}  // namespace

struct NetClient::Transfer {
  enum class Abort { none, result_known, headers_too_long };

  Id id = 0;
  NetRequest request;
  Done done;
  CURL* easy = nullptr;
  bool added = false;
  bool no_socket = false;
  Abort aborted = Abort::none;
  std::size_t headers = 0;  // bytes received
  std::string page;
  std::array<char, CURL_ERROR_SIZE> error{};
  curl_socket_t heartbeat = CURL_SOCKET_BAD;
  std::string beat;

  // libcurl callbacks.
  static curl_socket_t open(void* self, curlsocktype purpose, curl_sockaddr* address);
  static std::size_t header(char* bytes, std::size_t size, std::size_t count, void* self);
  static std::size_t body(char* bytes, std::size_t size, std::size_t count, void* self);

  [[nodiscard]] bool found() const { return page.find(request.body) != std::string::npos; }
  [[nodiscard]] long status() const {
    long code = 0;
    curl_easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &code);
    return code;
  }
  [[nodiscard]] ProbeResult page_result() const;
  [[nodiscard]] ProbeResult error_result(CURLcode code) const;
};

curl_socket_t NetClient::Transfer::open(void* self, curlsocktype, curl_sockaddr* address) {
  const int fd = ::socket(address->family, address->socktype | SOCK_CLOEXEC | SOCK_NONBLOCK,
                          address->protocol);
  if (fd < 0) static_cast<Transfer*>(self)->no_socket = true;
  return fd < 0 ? CURL_SOCKET_BAD : fd;
}

std::size_t NetClient::Transfer::header(char*, std::size_t size, std::size_t count, void* self) {
  auto& transfer = *static_cast<Transfer*>(self);
  transfer.headers += size * count;
  if (transfer.headers <= kMaxHttpBytes) return size * count;
  transfer.aborted = Abort::headers_too_long;
  return 0;
}

// Aborts the transfer once the result is known, by returning a count other than the one received.
std::size_t NetClient::Transfer::body(char* bytes, std::size_t size, std::size_t count,
                                      void* self) {
  auto& transfer = *static_cast<Transfer*>(self);
  const std::string& wanted = transfer.request.body;
  const std::size_t before = transfer.page.size();
  const std::size_t room = kMaxHttpBytes - before;
  transfer.page.append(bytes, std::min(size * count, room));
  const std::size_t from = before >= wanted.size() ? before - wanted.size() : 0;
  const bool decided = transfer.status() != transfer.request.expect ||
                       transfer.page.size() == kMaxHttpBytes ||
                       transfer.page.find(wanted, from) != std::string::npos;
  if (!decided) return size * count;
  transfer.aborted = Abort::result_known;
  return size * count + 1;  // 0 would not abort after an empty chunk
}

ProbeResult NetClient::Transfer::page_result() const {
  if (status() != request.expect) {
    return failed(fmt::format("HTTP status {}, expected {}", status(), request.expect));
  }
  const std::string detail = fmt::format("HTTP status {}", status());
  if (!found()) return failed(detail + ", but the body lacks the expected text");
  return passed(detail);
}

ProbeResult NetClient::Transfer::error_result(CURLcode code) const {
  if (aborted == Abort::result_known) return page_result();
  if (aborted == Abort::headers_too_long) return failed("the HTTP headers exceed 64 KiB");
  long number = 0;
  curl_easy_getinfo(easy, CURLINFO_OS_ERRNO, &number);
  std::string detail = error[0] != '\0' ? error.data() : curl_easy_strerror(code);
  if (code == CURLE_COULDNT_CONNECT && number != 0) {
    std::array<char, 128> text{};
    detail = "cannot connect: " +
             std::string(strerror_r(static_cast<int>(number), text.data(), text.size()));
  }
  const bool local = no_socket || code == CURLE_OUT_OF_MEMORY || code == CURLE_FAILED_INIT ||
                     code == CURLE_COULDNT_RESOLVE_HOST ||
                     (code == CURLE_COULDNT_CONNECT && is_local_error(static_cast<int>(number)));
  if (local) return {ProbeResult::Kind::unknown, detail};
  if (code == CURLE_OPERATION_TIMEDOUT) return {ProbeResult::Kind::timed_out, detail};
  return failed(detail);
}

NetClient::NetClient(Reactor& reactor) : reactor_(reactor) {
  // Only plain HTTP is used, so TLS is not initialized. libcurl allows repeated calls.
  const CURLcode ready = curl_global_init(CURL_GLOBAL_NOTHING);
  CLUSTERD_ASSERT(ready == CURLE_OK);
  multi_ = curl_multi_init();
  headers_ = curl_slist_append(nullptr, "Connection: close");
  CLUSTERD_ASSERT(multi_ != nullptr);
  curl_multi_setopt(multi_, CURLMOPT_SOCKETFUNCTION, on_socket);
  curl_multi_setopt(multi_, CURLMOPT_SOCKETDATA, this);
  curl_multi_setopt(multi_, CURLMOPT_TIMERFUNCTION, on_timer);
  curl_multi_setopt(multi_, CURLMOPT_TIMERDATA, this);
}

NetClient::~NetClient() {
  while (!transfers_.empty()) cancel(transfers_.begin()->first);
  curl_multi_cleanup(multi_);
  reactor_.cancel(timer_);
  curl_slist_free_all(headers_);
}

// Never returns an error, because libcurl would then abort all transfers permanently.
int NetClient::on_socket(CURL* easy, curl_socket_t fd, int what, void* self, void*) {
  auto& client = *static_cast<NetClient*>(self);
  if (what == CURL_POLL_REMOVE) {
    client.reactor_.forget(fd);
    return 0;
  }
  std::uint32_t events = 0;
  if ((what & CURL_POLL_IN) != 0) events |= EPOLLIN;
  if ((what & CURL_POLL_OUT) != 0) events |= EPOLLOUT;
  // An error is passed on as readable and writable, so that libcurl first reads the pending data.
  const bool watching = client.reactor_.watch(fd, events, [&client, fd](std::uint32_t seen) {
    const bool broken = (seen & (EPOLLERR | EPOLLHUP)) != 0;
    int bits = 0;
    if (broken || (seen & EPOLLIN) != 0) bits |= CURL_CSELECT_IN;
    if (broken || (seen & EPOLLOUT) != 0) bits |= CURL_CSELECT_OUT;
    client.act(fd, bits);
  });
  if (watching) return 0;
  Transfer* transfer = nullptr;
  curl_easy_getinfo(easy, CURLINFO_PRIVATE, &transfer);
  client.reactor_.at(Clock::now(), [&client, id = transfer->id] {
    client.finish(id, {{ProbeResult::Kind::inconclusive, "cannot poll the connection"}, ""});
  });
  return 0;
}

int NetClient::on_timer(CURLM*, long timeout_ms, void* self) {
  auto& client = *static_cast<NetClient*>(self);
  client.reactor_.cancel(client.timer_);
  if (timeout_ms < 0) return 0;
  client.timer_ = client.reactor_.at(Clock::now() + std::chrono::milliseconds(timeout_ms),
                                     [&client] { client.act(CURL_SOCKET_TIMEOUT, 0); });
  return 0;
}

void NetClient::act(curl_socket_t fd, int events) {
  int running = 0;
  curl_multi_socket_action(multi_, fd, events, &running);
  collect();
}

void NetClient::collect() {
  int left = 0;
  while (const CURLMsg* message = curl_multi_info_read(multi_, &left)) {
    if (message->msg != CURLMSG_DONE) continue;
    const CURLcode code = message->data.result;
    Transfer* transfer = nullptr;
    curl_easy_getinfo(message->easy_handle, CURLINFO_PRIVATE, &transfer);
    if (code == CURLE_OK && transfer->request.kind != ProbeKind::http) {
      connected(*transfer);
    } else {
      finish(transfer->id,
             {code == CURLE_OK ? transfer->page_result() : transfer->error_result(code), ""});
    }
  }
}

NetClient::Id NetClient::start(NetRequest request, Done done) {
  const Id id = next_++;
  auto& transfer = *transfers_.emplace(id, std::make_unique<Transfer>()).first->second;
  transfer.id = id;
  transfer.request = std::move(request);
  transfer.done = std::move(done);
  if (!prepare(transfer)) {
    reactor_.at(Clock::now(), [this, id] {
      finish(id, {{ProbeResult::Kind::inconclusive, "not enough memory for a connection"}, ""});
    });
  }
  return id;
}

bool NetClient::prepare(Transfer& transfer) {
  transfer.easy = curl_easy_init();
  if (transfer.easy == nullptr) return false;
  const NetRequest& request = transfer.request;
  const bool ipv6 = request.address.find(':') != std::string::npos;
  std::string url = "http://" + (ipv6 ? "[" + request.address + "]" : request.address) + ":" +
                    std::to_string(request.port);
  if (!request.path.starts_with('/')) url += '/';
  url += request.path;
  const auto set = [&](CURLoption option, auto value) {
    curl_easy_setopt(transfer.easy, option, value);
  };
  set(CURLOPT_URL, url.c_str());
  set(CURLOPT_PRIVATE, &transfer);
  set(CURLOPT_ERRORBUFFER, transfer.error.data());
  set(CURLOPT_PROTOCOLS_STR, "http");
  set(CURLOPT_PROXY, "");  // overrides the environment
  set(CURLOPT_HTTP_VERSION, long{CURL_HTTP_VERSION_1_1});
  set(CURLOPT_USERAGENT, "clusterd");
  set(CURLOPT_HTTPHEADER, headers_);
  set(CURLOPT_PATH_AS_IS, 1L);
  set(CURLOPT_NOSIGNAL, 1L);
  set(CURLOPT_BUFFERSIZE, 4096L);  // small, because thousands of transfers may hang
  set(CURLOPT_QUICK_EXIT, 1L);     // cancel() must not wait for a DNS lookup
  set(CURLOPT_FRESH_CONNECT, 1L);
  // A heartbeat is read from the socket after libcurl has connected it.
  set(CURLOPT_FORBID_REUSE, request.kind == ProbeKind::heartbeat ? 0L : 1L);
  set(CURLOPT_CONNECTTIMEOUT_MS, 86'400'000L);  // the caller enforces the real timeout
  set(CURLOPT_OPENSOCKETFUNCTION, Transfer::open);
  set(CURLOPT_OPENSOCKETDATA, &transfer);
  set(CURLOPT_HEADERFUNCTION, Transfer::header);
  set(CURLOPT_HEADERDATA, &transfer);
  set(CURLOPT_WRITEFUNCTION, Transfer::body);
  set(CURLOPT_WRITEDATA, &transfer);
  if (request.kind != ProbeKind::http) set(CURLOPT_CONNECT_ONLY, 1L);
  transfer.added = curl_multi_add_handle(multi_, transfer.easy) == CURLM_OK;
  return transfer.added;
}

void NetClient::connected(Transfer& transfer) {
  if (transfer.request.kind == ProbeKind::tcp)
    return finish(transfer.id, {passed("connected"), ""});
  curl_easy_getinfo(transfer.easy, CURLINFO_ACTIVESOCKET, &transfer.heartbeat);
  const auto read = [this, id = transfer.id](std::uint32_t) { read_heartbeat(id); };
  if (transfer.heartbeat == CURL_SOCKET_BAD || !reactor_.watch(transfer.heartbeat, EPOLLIN, read)) {
    finish(transfer.id, {{ProbeResult::Kind::inconclusive, "cannot poll the connection"}, ""});
  }
}

// Reads up to a newline, the end of the connection or kMaxHeartbeatBytes.
void NetClient::read_heartbeat(Id id) {
  Transfer& transfer = *transfers_.at(id);
  std::array<char, kMaxHeartbeatBytes> buffer{};
  const ssize_t got = ::recv(transfer.heartbeat, buffer.data(),
                             kMaxHeartbeatBytes - transfer.beat.size(), MSG_DONTWAIT);
  if (got < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (got > 0) {
    const std::string_view bytes(buffer.data(), static_cast<std::size_t>(got));
    const auto end = bytes.find('\n');
    transfer.beat.append(bytes.substr(0, end));
    if (end == bytes.npos && transfer.beat.size() < kMaxHeartbeatBytes) return;
  }
  if (got <= 0 && transfer.beat.empty()) {
    return finish(id, {failed("the connection was closed without a heartbeat"), ""});
  }
  std::string beat = std::move(transfer.beat);
  finish(id, {passed("heartbeat"), std::move(beat)});
}

void NetClient::cancel(Id id) {
  const auto found = transfers_.find(id);
  if (found == transfers_.end()) return;
  Transfer& transfer = *found->second;
  if (transfer.heartbeat != CURL_SOCKET_BAD) reactor_.forget(transfer.heartbeat);
  if (transfer.added) curl_multi_remove_handle(multi_, transfer.easy);
  if (transfer.easy != nullptr) curl_easy_cleanup(transfer.easy);
  transfers_.erase(found);
}

void NetClient::finish(Id id, NetReply reply) {
  const auto found = transfers_.find(id);
  if (found == transfers_.end()) return;
  const Done done = std::move(found->second->done);
  cancel(id);
  done(std::move(reply));
}

}  // namespace clusterd::probes
