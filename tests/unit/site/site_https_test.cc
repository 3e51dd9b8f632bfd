// The certificates of a pairing, and the real client against the real server on loopback.
#include <netinet/in.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/socket.h>

#include <atomic>
#include <future>

#include "clusterd/adapters/http/listen_socket.h"
#include "clusterd/site/https/client.h"
#include "clusterd/site/https/server.h"
#include "clusterd/site/pairing/tls_objects.h"
#include "tests/support/catch.h"
#include "tests/support/site_pairs.h"

namespace clusterd::site::site_https_test {

using namespace std::chrono_literals;
using Cause = ClientFailure::Cause;
using test::pair_sites;

constexpr std::size_t kLimit = 1 << 20;

// The site south, which is paired with north and with east.
struct South {
  Pairing north = pair_sites("south", "north");
  Pairing east = pair_sites("south", "east");
  ServerOptions options;
  std::atomic<int> handled = 0;
  std::unique_ptr<Server> server;
  int port = 0;

  South() {
    options.routes["/echo"] = {kLimit, [this](const std::string& peer, const std::string& body) {
                                 ++handled;
                                 return Result<std::string>(peer + ":" + body);
                               }};
  }
  void start() {
    server.reset();
    auto listening = http::listen_at("127.0.0.1:" + std::to_string(port));
    REQUIRE(listening.ok());
    port = listening.value().port;
    options.site = "south";
    options.peers = {{"north", north.first}, {"east", east.first}};
    auto opened = Server::open(std::move(listening).value().socket, options);
    REQUIRE(opened.ok());
    server = std::move(opened).value();
  }
  [[nodiscard]] std::string address() const { return "127.0.0.1:" + std::to_string(port); }
  [[nodiscard]] ClientResult send(const SiteCredentials& as, const ClientRequest& request) const {
    return Client("south", as).send(address(), request);
  }

  // Returns a TCP connection from 127.0.0.`host`.
  [[nodiscard]] Descriptor connect(std::uint32_t host = 1) const {
    Descriptor socket(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    const sockaddr_in from{AF_INET, 0, {htonl(0x7f000000 | host)}};
    const sockaddr_in to{AF_INET, htons(static_cast<std::uint16_t>(port)), {htonl(0x7f000001)}};
    REQUIRE(::bind(socket.get(), reinterpret_cast<const sockaddr*>(&from), sizeof from) == 0);
    REQUIRE(::connect(socket.get(), reinterpret_cast<const sockaddr*>(&to), sizeof to) == 0);
    return socket;
  }
};

std::string body_of(const ClientResult& result) {
  const auto* failure = std::get_if<ClientFailure>(&result);
  return failure != nullptr ? failure->message : std::get<ClientResponse>(result).body;
}

int status_of(const ClientResult& result) {
  const auto* response = std::get_if<ClientResponse>(&result);
  return response != nullptr ? response->status : 0;
}

bool failed_with(const ClientResult& result, Cause cause) {
  UNSCOPED_INFO(body_of(result));
  const auto* failure = std::get_if<ClientFailure>(&result);
  return failure != nullptr && failure->cause == cause;
}

bool is_closed(const Descriptor& socket, Duration wait) {
  pollfd input{socket.get(), POLLRDHUP, 0};
  return ::poll(&input, 1, static_cast<int>(wait.count())) == 1;
}

// A client that verifies nothing, and sends any bytes.
struct RawClient {
  Descriptor socket;
  TlsObject<gnutls_certificate_credentials_t> credentials;
  gnutls_session_t session = nullptr;
  bool connected = false;

  RawClient(const South& south, const SiteCredentials& as, const std::string& server_name,
            unsigned flags = GNUTLS_FORCE_CLIENT_CERT, const char* priorities = "NORMAL")
      : socket(south.connect()), credentials(load_credentials(as).value()) {
    REQUIRE(gnutls_init(&session, GNUTLS_CLIENT | GNUTLS_NO_SIGNAL | flags) == 0);
    gnutls_priority_set_direct(session, priorities, nullptr);
    gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, credentials.get());
    if (flags == 0) gnutls_certificate_free_keys(credentials.get());
    gnutls_server_name_set(session, GNUTLS_NAME_DNS, server_name.data(), server_name.size());
    gnutls_transport_set_int(session, socket.get());
    gnutls_record_set_timeout(session, 30'000);
    connected = gnutls_handshake(session) == 0;
  }
  ~RawClient() { gnutls_deinit(session); }

  void send(const std::string& bytes) {
    if (connected) gnutls_record_send(session, bytes.data(), bytes.size());
  }
  // Returns the HTTP status, or 0 if there is no response.
  int ask(const std::string& bytes) {
    if (!connected) return 0;
    send(bytes);
    std::string reply(4096, '\0');
    ssize_t got = GNUTLS_E_AGAIN;
    while (got == GNUTLS_E_AGAIN) got = gnutls_record_recv(session, reply.data(), reply.size());
    return got > 12 ? std::stoi(reply.substr(9, 3)) : 0;
  }
};

std::string head(const std::string& headers, const std::string& start = "POST /echo") {
  return start + " HTTP/1.1\r\nHost: x\r\n" + headers + "\r\n";
}

const std::string kValid = head("Content-Length: 1\r\n") + "x";

TEST_CASE("Each half of a pairing is valid only for its site, with its key, and in its period") {
  const Pairing pairing = pair_sites("north", "south");
  const auto expires = verify_credentials(pairing.second, "south");
  REQUIRE(expires.ok());
  CHECK(expires.value() == pairing.second.own.expires);
  CHECK(pairing.second.own.authority.size() <= kMaxPemBytes);
  CHECK_FALSE(verify_credentials(pairing.second, "north").ok());
  SiteCredentials mixed = pairing.second;
  mixed.own.key = pairing.first.own.key;
  CHECK_FALSE(verify_credentials(mixed, "south").ok());
  mixed = pair_sites("north", "south").second;
  mixed.own.authority = pairing.second.own.authority;
  CHECK_FALSE(verify_credentials(mixed, "south").ok());
  CHECK_FALSE(verify_credentials(pair_sites("north", "south", -2h, -1h).second, "south").ok());
  CHECK_FALSE(verify_credentials(pair_sites("north", "south", 1h, 2h).second, "south").ok());
  CHECK_FALSE(verify_credentials({{"x", "y", Ciphertext("z")}}, "south").ok());
}

TEST_CASE("The server names each peer by its certificate, also after it has restarted") {
  South south;
  south.start();
  Client north("south", south.north.second);
  CHECK(body_of(north.send(south.address(), {.path = "/echo", .body = "a"})) == "north:a");
  CHECK(body_of(north.send(south.address(), {.path = "/echo"})) == "north:");
  CHECK(body_of(south.send(south.east.second, {.path = "/echo", .body = "b"})) == "east:b");
  south.start();
  CHECK(body_of(north.send(south.address(), {.path = "/echo", .body = "c"})) == "north:c");
}

TEST_CASE("A body of two pieces is uploaded with progress, and can be cancelled") {
  South south;
  south.start();
  const std::string tail(299'997, 'x');
  std::uint64_t reported = 0;
  ClientRequest request{.path = "/echo", .body = "head", .tail = tail};
  request.progress = [&](std::uint64_t sent) {
    CHECK(sent - std::exchange(reported, sent) <= 64 * 1024);
    return true;
  };
  CHECK((body_of(south.send(south.north.second, request)) == "north:head" + tail));
  CHECK(reported == 300'001);
  request.progress = [](std::uint64_t sent) { return sent < 100'000; };
  CHECK(failed_with(south.send(south.north.second, request), Cause::cancelled));
  CHECK(south.handled == 1);
}

TEST_CASE("Wrong and expired certificates fail as such, and reach no handler") {
  South south;
  const auto problem = GENERATE(as<std::string>(), "another pairing", "another peer's certificate",
                                "the server's own", "expired", "expired, as only TLS notices");
  CAPTURE(problem);
  if (problem.starts_with("expired")) south.north = pair_sites("south", "north", -2h, -1h);
  south.start();
  SiteCredentials used = south.north.second;
  if (problem == "another pairing") used = pair_sites("south", "north").second;
  if (problem == "the server's own") used = south.north.first;
  if (problem == "expired, as only TLS notices") used.own.expires = south.east.first.own.expires;
  if (problem == "another peer's certificate") {
    used.own.certificate = south.east.second.own.certificate;
    used.own.key = south.east.second.own.key;
  }
  CHECK(failed_with(south.send(used, {.path = "/echo"}), Cause::certificate));
  CHECK(RawClient(south, used, certificate_name(used.pairing, "south")).ask(kValid) == 0);
  CHECK(south.handled == 0);
}

TEST_CASE("A renewed certificate is accepted while its authority is trusted, at either end") {
  South south;
  const bool server_renews = GENERATE(false, true);
  SiteCredentials& renewing = server_renews ? south.north.first : south.north.second;
  SiteCredentials& other = server_renews ? south.north.second : south.north.first;
  const SiteCertificate former = renewing.own;
  const SiteCertificate next =
      renew_certificate(renewing.pairing, server_renews ? "south" : "north", ClusterTime{1000},
                        former.expires)
          .value();
  const auto connects_with = [&](const SiteCertificate& certificate) {
    renewing.own = certificate;
    south.start();
    const ClientResult result = south.send(south.north.second, {.path = "/echo"});
    return std::holds_alternative<ClientResponse>(result);
  };
  CHECK_FALSE(connects_with(next));
  other.next_peer_authority = next.authority;
  CHECK(connects_with(former));
  CHECK(connects_with(next));
  other.peer_authority = std::exchange(other.next_peer_authority, "");
  CHECK_FALSE(connects_with(former));
  CHECK(connects_with(next));

  CHECK(check_authority(next.authority).ok());
  for (const std::string& text : {next.certificate, next.authority + "x", std::string("x")}) {
    CHECK_FALSE(check_authority(text).ok());
  }
}

TEST_CASE("The client sends nothing to a server that has a certificate of another site") {
  South south;
  south.north.first = south.north.second;
  south.start();
  CHECK(failed_with(south.send(south.north.second, {.path = "/echo"}), Cause::certificate));
  CHECK(south.handled == 0);
}

TEST_CASE("A client needs TLS 1.3, a certificate, and the name of its pairing") {
  South south;
  south.start();
  const SiteCredentials& north = south.north.second;
  const std::string name = certificate_name(north.pairing, "south");
  CHECK(RawClient(south, north, name, 0).ask(kValid) == 0);
  CHECK(RawClient(south, north, "").ask(kValid) == 0);
  CHECK(
      RawClient(south, north, name, GNUTLS_FORCE_CLIENT_CERT, "NORMAL:-VERS-TLS1.3").ask(kValid) ==
      0);
  const Descriptor plain = south.connect();
  REQUIRE(::write(plain.get(), kValid.data(), kValid.size()) > 0);
  CHECK(is_closed(plain, 30s));
  CHECK(south.handled == 0);
  CHECK(RawClient(south, north, name).ask(kValid) == 200);
}

TEST_CASE("The server refuses invalid requests of a paired site") {
  South south;
  south.start();
  const auto status = [&](const std::string& bytes) {
    const SiteCredentials& north = south.north.second;
    return RawClient(south, north, certificate_name(north.pairing, "south")).ask(bytes);
  };
  CHECK(status(head("Content-Length: 0\r\n", "POST /../etc/passwd")) == 404);
  CHECK(status(head("", "GET /echo")) == 405);
  CHECK(status(head("")) == 411);
  // libmicrohttpd 1.0 rejects this combination itself, with 400.
  const auto ambiguous = status(head("Content-Length: 1\r\nTransfer-Encoding: chunked\r\n"));
  CHECK((ambiguous == 400 || ambiguous == 411));
  CHECK(status(head("Content-Length: 99999999999\r\n")) == 413);
  CHECK(status(head("Content-Length: -1\r\n")) != 200);
  CHECK(status("\xff \xff \xff\r\n\r\n") != 200);
  CHECK(south.handled == 0);
}

TEST_CASE("A flood of silent connections displaces only those from its own address") {
  South south;
  south.options.max_unauthenticated = 4;
  south.options.handshake_timeout = 100s;
  south.start();
  const Descriptor innocent = south.connect(3);
  std::vector<Descriptor> flood;
  for (int i = 0; i < 20; ++i) flood.push_back(south.connect(2));
  CHECK(is_closed(flood[16], 30s));
  CHECK(status_of(south.send(south.north.second, {.path = "/echo"})) == 200);
  CHECK_FALSE(is_closed(innocent, 0s));
}

TEST_CASE("A connection without a handshake is closed") {
  South south;
  south.options.handshake_timeout = 1s;
  south.start();
  CHECK(is_closed(south.connect(), 30s));
}

TEST_CASE("A site's further connection replaces its own oldest one") {
  South south;
  south.options.max_connections = 1;
  south.start();
  const auto name = [](const Pairing& of) { return certificate_name(of.first.pairing, "south"); };
  RawClient east(south, south.east.second, name(south.east));
  RawClient north(south, south.north.second, name(south.north));
  REQUIRE(east.ask(kValid) == 200);
  REQUIRE(north.ask(kValid) == 200);
  CHECK(status_of(south.send(south.north.second, {.path = "/echo"})) == 200);
  CHECK(is_closed(north.socket, 30s));
  CHECK_FALSE(is_closed(east.socket, 0s));
}

TEST_CASE("Large bodies of one site delay neither its small ones nor those of another site") {
  South south;
  south.options.max_buffered = kLimit;
  south.start();
  const SiteCredentials& north = south.north.second;
  RawClient holder(south, north, certificate_name(north.pairing, "south"));
  REQUIRE(holder.ask(head("Content-Length: 1000000\r\nExpect: 100-continue\r\n")) == 100);
  const std::string large(100'000, 'x');
  CHECK(status_of(south.send(north, {.path = "/echo", .body = large})) == 503);
  CHECK(status_of(south.send(north, {.path = "/echo", .body = "small"})) == 200);
  CHECK(status_of(south.send(south.east.second, {.path = "/echo", .body = large})) == 200);
}

TEST_CASE("The client gives up on a server that stalls, or whose response is too large") {
  std::promise<void> release;
  South south;
  south.options.routes["/hang"] = {kLimit, [&](const std::string&, const std::string&) {
                                     release.get_future().wait();
                                     return Result<std::string>("");
                                   }};
  south.start();
  const SiteCredentials& north = south.north.second;
  CHECK(failed_with(south.send(north, {.path = "/echo", .max_response = 3}), Cause::other));
  CHECK(failed_with(south.send(north, {.path = "/hang", .stall_timeout = 1s}), Cause::unreachable));
  release.set_value();
  south.server.reset();
  CHECK(failed_with(south.send(north, {.path = "/echo"}), Cause::unreachable));
}

}  // namespace clusterd::site::site_https_test
