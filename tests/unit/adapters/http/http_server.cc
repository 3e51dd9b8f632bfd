// Tests the real server on the loopback interface, also with hostile clients.
#include "clusterd/adapters/http/http_server.h"

#include <crypt.h>
#include <curl/curl.h>
#include <poll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <zlib.h>

#include <future>
#include <map>
#include <mutex>

#include "clusterd/adapters/http/request_line.h"
#include "tests/support/catch.h"
#include "tests/support/certificates.h"
#include "tests/support/http_client.h"

namespace http_server_test {

using namespace clusterd;
using namespace clusterd::http;
using namespace clusterd::test;

namespace {

constexpr std::size_t kLarge = 32 * 1024 * 1024;  // more than the kernel buffers for a client

// Responds with the request's path and query.
class Echo final : public Website {
 public:
  HttpResponse get(const HttpRequest& request) override {
    ++asked;
    if (request.path == "/throws") throw std::runtime_error("a bug");
    if (request.path == "/large") return {200, "text/plain", std::string(kLarge, 'x')};
    HttpResponse answer{200, "text/plain", request.path};
    for (const auto& [name, value] : request.query) answer.body += "|" + name + "=" + value;
    for (const RoleBinding& one : request.bindings) {
      answer.body += "|" + *one.vm_selector.at("team").begin();
    }
    if (request.path == "/events") answer.stream = 7;
    return answer;
  }
  std::string events_after(std::uint64_t& seen, const Bindings& bindings) override {
    const std::string team =
        bindings.empty() ? "" : " for " + *bindings.front().vm_selector.at("team").begin();
    return "data: after " + std::to_string(seen++) + team + "\n\n";
  }
  std::atomic<int> asked = 0;
};

class Served {
 public:
  explicit Served(const std::function<void(HttpServerOptions&)>& change = [](auto&) {}) {
    HttpServerOptions options;
    options.listen = "127.0.0.1:0";
    options.update_interval = Duration(1);
    options.on_rejected = [this](const char* kind) {
      const std::lock_guard<std::mutex> lock(mutex_);
      ++rejected_[kind];
    };
    change(options);
    auto opened = HttpServer::open(site, std::move(options));
    REQUIRE(opened.ok());
    server = std::move(opened).value();
  }
  int rejected(const std::string& kind) {
    const std::lock_guard<std::mutex> lock(mutex_);
    return rejected_[kind];
  }
  [[nodiscard]] int port() const { return server->port(); }

  Echo site;

 private:
  std::mutex mutex_;
  std::map<std::string, int> rejected_;

 public:
  std::unique_ptr<HttpServer> server;  // destroyed first
};

std::string hash_of(const char* password) {
  crypt_data work{};
  const char* salt = ::crypt_gensalt_rn("$2b$", 4, nullptr, 0, work.output, sizeof work.output);
  REQUIRE(salt != nullptr);
  const std::string setting = salt;
  return ::crypt_rn(password, setting.c_str(), &work, sizeof work);
}

curl_blob blob(const std::string& text) {
  return {const_cast<char*>(text.data()), text.size(), CURL_BLOB_COPY};
}

// Returns the body from a TLS server whose certificate `ca` has signed; empty after any failure.
std::string https_get(int port, const std::string& ca, const Certified* own = nullptr,
                      long version = CURL_SSLVERSION_DEFAULT) {
  const std::unique_ptr<CURL, decltype(&curl_easy_cleanup)> curl(::curl_easy_init(),
                                                                 curl_easy_cleanup);
  const std::string url = "https://127.0.0.1:" + std::to_string(port) + "/secret";
  std::string body;
  const auto take = [](char* bytes, std::size_t, std::size_t count, void* into) {
    static_cast<std::string*>(into)->append(bytes, count);
    return count;
  };
  const curl_blob trusted = blob(ca);
  ::curl_easy_setopt(curl.get(), CURLOPT_URL, url.c_str());
  ::curl_easy_setopt(curl.get(), CURLOPT_CAINFO_BLOB, &trusted);
  ::curl_easy_setopt(curl.get(), CURLOPT_SSLVERSION, version);
  ::curl_easy_setopt(curl.get(), CURLOPT_WRITEFUNCTION, +take);
  ::curl_easy_setopt(curl.get(), CURLOPT_WRITEDATA, &body);
  if (own != nullptr) {
    const curl_blob certificate = blob(own->certificate);
    const curl_blob key = blob(own->key);
    ::curl_easy_setopt(curl.get(), CURLOPT_SSLCERT_BLOB, &certificate);
    ::curl_easy_setopt(curl.get(), CURLOPT_SSLKEY_BLOB, &key);
  }
  const CURLcode result = ::curl_easy_perform(curl.get());
  UNSCOPED_INFO(::curl_easy_strerror(result));
  return result == CURLE_OK ? body : "";
}

const std::string kBearer = "Authorization: Bearer secret\r\n";

PostHandler hook(decltype(PostHandler::handle) handle) {
  return {[](const std::string& path) { return path == "/hook"; },
          [](const std::string& token) { return token == "secret"; }, std::move(handle), 100, 1};
}

std::string post_of(const std::string& body, const std::string& headers = kBearer) {
  return "POST /hook HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n" + headers +
         "Content-Length: " + std::to_string(body.size()) + "\r\n\r\n" + body;
}

HttpReply reply_to(int port, const std::string& request) {
  const HttpClient client(port);
  REQUIRE(client.write(request));
  return parse_reply(client.read());
}

std::string unpacked(const std::string& packed, std::size_t max_size) {
  std::string text(max_size, '\0');
  z_stream stream{};
  stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(packed.data()));
  stream.avail_in = static_cast<uInt>(packed.size());
  stream.next_out = reinterpret_cast<Bytef*>(text.data());
  stream.avail_out = static_cast<uInt>(text.size());
  REQUIRE(::inflateInit2(&stream, MAX_WBITS + 16) == Z_OK);
  CHECK(::inflate(&stream, Z_FINISH) == Z_STREAM_END);
  text.resize(stream.total_out);
  ::inflateEnd(&stream);
  return text;
}

std::string login(const std::string& base64) {
  return "Host: localhost\r\nAuthorization: Basic " + base64 + "\r\n";
}

}  // namespace

TEST_CASE("http server: a response has security headers and supports ETag and HEAD") {
  Served served;
  const HttpReply reply = http_get(served.port(), "/a%20b?x=1&x=%C3%A4&y=a+b");
  CHECK(reply.status == 200);
  CHECK(reply.body == "/a b|x=1|x=\xC3\xA4|y=a b");
  CHECK(reply.head.find("Content-Security-Policy: default-src 'none'") != std::string::npos);
  CHECK(reply.head.find("img-src 'self' data:;") != std::string::npos);
  CHECK(reply.head.find("X-Content-Type-Options: nosniff") != std::string::npos);
  const std::size_t tag = reply.head.find("ETag: ") + 6;
  const std::string known =
      "Host: [::1]:1\r\nIf-None-Match: " + reply.head.substr(tag, reply.head.find('\r', tag) - tag);
  CHECK(http_get(served.port(), "/a%20b?x=1&x=%C3%A4&y=a+b", known + "\r\n").status == 304);
  const HttpReply head = http_get(served.port(), "/a", "Host: localhost\r\n", "HEAD");
  CHECK(head.status == 200);
  CHECK(head.body.empty());
}

TEST_CASE("http server: slow requests delay no quick one, take turns, and share responses") {
  std::atomic<bool> open = false;
  std::atomic<int> queued = 0;
  std::vector<std::string> built;
  Served served([&](HttpServerOptions& options) {
    options.slow.kind_of = [&](const HttpRequest& request) {
      ++queued;
      return request.path == "/quick" ? "" : request.path.substr(1, 1);
    };
    options.slow.get = [&](const HttpRequest& request) {
      built.push_back(request.path);
      ++queued;
      open.wait(false);
      if (request.path == "/c") throw std::runtime_error("a bug");
      return HttpResponse{200, "text/plain", request.path};
    };
  });
  const std::vector<std::string> paths{"/a1", "/a2", "/a3", "/a2", "/b", "/c"};
  std::list<HttpClient> clients;
  for (const std::string& path : paths) {
    REQUIRE(
        clients.emplace_back(served.port())
            .write("GET " + path + " HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"));
    while (queued <= std::ssize(clients)) std::this_thread::yield();
  }
  CHECK(http_get(served.port(), "/quick").body == "/quick");
  open = true;
  open.notify_all();
  auto client = clients.begin();
  for (const std::string& path : paths) {
    const HttpReply reply = parse_reply((client++)->read());
    CHECK(reply.status == (path == "/c" ? 500 : 200));
    CHECK((path == "/c" || reply.body == path));
  }
  served.server.reset();
  CHECK(built == std::vector<std::string>{"/a1", "/b", "/c", "/a2", "/a3"});
}

TEST_CASE("http server: other methods, foreign Host headers and cross-site fetches are rejected") {
  Served served([](HttpServerOptions& options) { options.names = {"n1"}; });
  const auto status = [&](const std::string& headers, const std::string& method = "GET") {
    return http_get(served.port(), "/", headers, method).status;
  };
  for (const char* method : {"POST", "PUT", "DELETE", "OPTIONS", "TRACE", "BREW"}) {
    CHECK(status("Host: localhost\r\n", method) == 405);
  }
  CHECK(status("Host: localhost\r\nContent-Length: 5\r\n") == 405);
  CHECK(served.rejected("not_permitted") == 7);
  CHECK(status("Host: N1:9466\r\n") == 200);
  CHECK(status("Host: evil.example.org\r\n") == 403);
  CHECK(status("Host: 127.0.0.1.example.org\r\n") == 403);
  CHECK(status("Host: localhost\r\nSec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: cors\r\n") == 403);
  CHECK(status("Host: localhost\r\nSec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: navigate\r\n") ==
        200);
  CHECK(served.rejected("foreign_host") == 3);
}

TEST_CASE("http server: malformed requests are rejected, and later requests are served") {
  Served served;
  for (const char* target :
       {"/%", "/%zz", "/%00", "/%ff%fe", "/%c0%ae%c0%ae/", "/?a=%ed%a0%80", "/?%80=1", "/%1b[2J"}) {
    INFO(target);
    CHECK(http_get(served.port(), target).status == 400);
  }
  CHECK(http_get(served.port(), "/..%2f..%2fetc/passwd").body == "/../../etc/passwd");
  CHECK(http_get(served.port(), "/", "Host: localhost\r\nX: " + std::string(100'000, 'x') + "\r\n")
            .status >= 400);
  CHECK(http_get(served.port(), "/" + std::string(100'000, 'x')).status >= 400);
  const HttpClient noise(served.port());
  noise.write("\x16\x03\x01\xff GET\r\n\r\n");
  CHECK(noise.closed_within(5000));
  CHECK(http_get(served.port(), "/throws").status == 500);
  CHECK(http_get(served.port(), "/ok").body == "/ok");
}

TEST_CASE("http server: a client that never completes its request is disconnected") {
  Served served([](HttpServerOptions& options) { options.request_timeout = Duration(300); });
  const HttpClient slow(served.port());
  slow.write("GET / HTTP/1.1\r\n");
  bool taken = true;
  for (int i = 0; i < 100 && taken; ++i) {
    taken = slow.write("X: y\r\n") && !slow.closed_within(50);
  }
  CHECK_FALSE(taken);
}

TEST_CASE("http server: a client that does not read is disconnected, and memory is bounded") {
  Served served([](HttpServerOptions& options) {
    options.response_timeout = Duration(1500);
    options.max_unsent = kLarge - 1;
  });
  const HttpClient lazy(served.port());
  lazy.write("GET /large HTTP/1.1\r\nHost: localhost\r\n\r\n");
  int unavailable = 0;
  HttpReply reply;
  for (int i = 0; i < 200 && reply.status != 200; ++i) {
    reply = http_get(served.port(), "/next");
    unavailable += reply.status == 503 ? 1 : 0;
    ::poll(nullptr, 0, 50);
  }
  CHECK(unavailable > 0);
  CHECK(reply.body == "/next");
}

TEST_CASE("http server: a thousand idle connections do not lock others out for long") {
  rlimit files{};
  REQUIRE(::getrlimit(RLIMIT_NOFILE, &files) == 0);
  files.rlim_cur = files.rlim_max;
  REQUIRE(::setrlimit(RLIMIT_NOFILE, &files) == 0);
  Served served([](HttpServerOptions& options) { options.request_timeout = Duration(1000); });
  std::vector<HttpClient> crowd;
  for (int i = 0; i < 1000; ++i) {
    crowd.emplace_back(served.port());
    if (i % 2 == 0) crowd.back().write("GET / HTTP/1.1\r\n");
  }
  CHECK(http_get(served.port(), "/still").body == "/still");
}

TEST_CASE("http server: streams receive changes, and their number is limited") {
  Served served([](HttpServerOptions& options) { options.max_streams = 2; });
  const std::string ask = "GET /events HTTP/1.1\r\nHost: localhost\r\n\r\n";
  const HttpClient one(served.port());
  const HttpClient two(served.port());
  one.write(ask);
  two.write(ask);
  CHECK(one.read("data: after 7\n\n").find("text/event-stream") != std::string::npos);
  CHECK(two.read("data: after 7\n\n").find("text/event-stream") != std::string::npos);
  served.server->changed();
  CHECK(one.read("event: changed").find("data: after 8\n\n") != std::string::npos);
  CHECK(two.read("event: changed").find("data: after 8\n\n") != std::string::npos);
  served.server->changed();
  CHECK(one.read("event: changed").find("data: after 9\n\n") != std::string::npos);
  const HttpClient three(served.port());
  three.write(ask);
  CHECK(three.read("data: after 7\n\n").find("text/event-stream") != std::string::npos);
  CHECK(one.closed_within(5000));  // the oldest stream makes room
  served.server.reset();           // with streams still open
  CHECK(two.closed_within(5000));
}

TEST_CASE("http server: a closed stream frees its slot at once") {
  Served served([](HttpServerOptions& options) { options.max_streams = 1; });
  const std::string ask = "GET /events HTTP/1.1\r\nHost: localhost\r\n\r\n";
  {
    const HttpClient first(served.port());
    first.write(ask);
    REQUIRE(first.read("data: after 7\n\n").find("text/event-stream") != std::string::npos);
  }
  std::string head;
  for (int i = 0; i < 100 && head.find(" 200 ") == head.npos; ++i) {  // far less than a heartbeat
    const HttpClient next(served.port());
    next.write(ask);
    head = next.read("\r\n\r\n");
    ::poll(nullptr, 0, 20);
  }
  CHECK(head.find(" 200 ") != head.npos);
}

TEST_CASE("http server: a client that accepts gzip gets it, with the same ETag") {
  Served served;
  const std::string target = "/" + std::string(5000, 'a');
  const HttpReply plain = http_get(served.port(), target);
  const HttpReply packed =
      http_get(served.port(), target, "Host: localhost\r\nAccept-Encoding: br, gzip\r\n");
  const auto tag = [](const HttpReply& reply) {
    const std::size_t at = reply.head.find("ETag: ");
    return reply.head.substr(at, reply.head.find('\r', at) - at);
  };
  CHECK(plain.head.find("Content-Encoding") == std::string::npos);
  CHECK(packed.head.find("Content-Encoding: gzip") != std::string::npos);
  for (const HttpReply& reply : {plain, packed}) {
    CHECK(reply.head.find("Vary: Accept-Encoding") != std::string::npos);
  }
  CHECK(tag(plain) == tag(packed));
  CHECK(packed.body.size() < 100);
  CHECK(unpacked(packed.body, 10'000) == plain.body);
  CHECK(http_get(served.port(), "/a", "Host: localhost\r\nAccept-Encoding: gzip\r\n").body == "/a");
  for (const char* yes : {"gzip", "deflate, GZIP;q=0.5", "br;q=1.0, gzip ; q=0.001"}) {
    CHECK(accepts_gzip(yes));
  }
  for (const char* no : {"", "br", "gzip;q=0", "gzip; q=0.000", "identity, x-gzipped", ",;=,"}) {
    CHECK_FALSE(accepts_gzip(no));
  }
}

TEST_CASE("http server: equal requests share one response until something changes") {
  Served served([](HttpServerOptions& options) { options.cache_lifetime = Duration(3'600'000); });
  for (int i = 0; i < 20; ++i)
    CHECK(http_get(served.port(), "/same?a=b%3Dc").body == "/same|a=b=c");
  CHECK(served.site.asked == 1);
  CHECK(http_get(served.port(), "/same?a%3Db=c").body == "/same|a=b=c");
  CHECK(served.site.asked == 2);
  served.server->changed();
  CHECK(http_get(served.port(), "/same?a=b%3Dc").status == 200);
  CHECK(served.site.asked == 3);
  for (int i = 0; i < 200; ++i) {  // more than the cache holds
    CHECK(http_get(served.port(), "/other" + std::to_string(i)).status == 200);
  }
  CHECK(served.site.asked == 203);
}

TEST_CASE("http server: with a certificate it accepts only TLS of the configured versions") {
  const Certified ca = make_ca();
  const Certified own = make_certificate(ca);
  Served served([&](HttpServerOptions& options) {
    options.access.tls = {own.certificate, own.key, "", TlsVersion::tls13, TlsVersion::tls13};
  });
  CHECK(https_get(served.port(), ca.certificate) == "/secret");
  CHECK(https_get(served.port(), make_ca().certificate).empty());
  CHECK(https_get(served.port(), ca.certificate, nullptr, CURL_SSLVERSION_MAX_TLSv1_2).empty());
  CHECK(http_get(served.port(), "/secret").status == 0);
  const HttpClient silent(served.port());  // in the middle of a handshake
  silent.write("\x16\x03\x01");
  CHECK(https_get(served.port(), ca.certificate) == "/secret");
}

TEST_CASE("http server: with a client CA it requires a certificate from that CA") {
  const Certified ca = make_ca();
  const Certified own = make_certificate(ca);
  Served served([&](HttpServerOptions& options) {
    options.access.tls = {own.certificate, own.key, ca.certificate};
  });
  CHECK(https_get(served.port(), ca.certificate, &own) == "/secret");
  CHECK(https_get(served.port(), ca.certificate) != "/secret");
  const Certified stranger = make_certificate(make_ca());
  CHECK(https_get(served.port(), ca.certificate, &stranger) != "/secret");
  CHECK(served.rejected("no_certificate") >= 1);
}

TEST_CASE("http server: a password is required, and guessing does not lock out a known user") {
  Served served([](HttpServerOptions& options) {
    options.access.users = {{"alice", hash_of("wonder land")}};
  });
  const auto status = [&](const std::string& headers) {
    return http_get(served.port(), "/", headers).status;
  };
  const HttpReply asked = http_get(served.port(), "/");
  CHECK(asked.status == 401);
  CHECK(asked.head.find("WWW-Authenticate: Basic realm=\"clusterd\"") != std::string::npos);
  CHECK(served.rejected("wrong_password") == 0);
  const std::string right = login("YWxpY2U6d29uZGVyIGxhbmQ=");  // alice:wonder land
  CHECK(status(right) == 200);
  int checked = 0;
  for (int i = 0; i < 20; ++i) {
    const int guess = status(login("Ym9iOndvbmRlciBsYW5k"));  // bob:wonder land
    CHECK((guess == 401 || guess == 429));
    checked += guess == 401 ? 1 : 0;
    CHECK(status(right) == 200);
  }
  CHECK(checked >= 1);
  CHECK(served.rejected("wrong_password") == checked);
  for (const char* broken : {"", "%%%", "YWxpY2U=", "OjpAAAA"}) CHECK(status(login(broken)) >= 401);
}

TEST_CASE("http server: other roles share no response, and a revocation ends a stream") {
  std::atomic<bool> is_revoked = false;
  Served served([&](HttpServerOptions& options) {
    options.cache_lifetime = Duration(3'600'000);
    options.needs_login = [] { return true; };
    options.identify = [&](const std::string& token, const std::string&) {
      std::optional<Principal> owner;
      if (token == "bank" || (token == "shop" && !is_revoked)) {
        owner = Principal{token, {RoleBinding{Role::reader, LabelSelector{{"team", {token}}}}}};
      }
      return owner;
    };
  });
  const auto as = [](const std::string& token) {
    return "Host: localhost\r\nAuthorization: Bearer " + token + "\r\n";
  };
  for (const std::string team : {"shop", "bank", "shop"}) {
    CHECK(http_get(served.port(), "/", as(team)).body == "/|" + team);
  }
  CHECK(served.site.asked.load() == 2);
  CHECK(http_get(served.port(), "/").status == 401);
  CHECK(http_get(served.port(), "/", as("wrong")).status == 401);

  const HttpClient shop(served.port());
  const HttpClient bank(served.port());
  const auto receives = [](const HttpClient& client, const std::string& text) {
    return client.read(text).find(text) != std::string::npos;
  };
  REQUIRE(shop.write("GET /events HTTP/1.1\r\n" + as("shop") + "\r\n"));
  REQUIRE(bank.write("GET /events HTTP/1.1\r\n" + as("bank") + "\r\n"));
  REQUIRE(receives(shop, "after 7 for shop"));
  REQUIRE(receives(bank, "after 7 for bank"));
  served.server->changed();
  CHECK(receives(shop, "after 8 for shop"));
  CHECK(receives(bank, "after 8 for bank"));
  is_revoked = true;
  served.server->changed();
  CHECK(receives(bank, "after 9 for bank"));
  CHECK(shop.closed_within(10'000));
}

TEST_CASE("http server: while connections are scarce, none is kept alive after its reply") {
  Served served([](HttpServerOptions& options) {
    options.max_connections = 4;
    options.request_timeout = Duration(3'600'000);
  });
  std::vector<HttpClient> crowd;
  for (int i = 0; i < 4; ++i) {
    crowd.emplace_back(served.port()).write("GET /mine HTTP/1.1\r\nHost: localhost\r\n\r\n");
    REQUIRE(parse_reply(crowd.back().read("/mine")).status == 200);
  }
  REQUIRE(crowd.back().closed_within(5000));
  const HttpClient next(served.port());
  next.write("GET /other HTTP/1.1\r\nHost: localhost\r\n\r\n");
  CHECK(next.closed_within(20'000));  // long before libmicrohttpd ends an idle connection
  CHECK(served.site.asked == 2);      // the first four clients shared one cached response
}

TEST_CASE("http server: wrong passwords from one address do not lock out a first login elsewhere") {
  WebAccess access;
  access.users = {{"alice", hash_of("wonder land")}};
  AccessCheck check(access);
  // The first failure marks the address. The pause that it causes for other addresses is over after
  // many more attempts. The last attempt starts a pause for the marked address only.
  for (int checked = 0; checked < 50;) {
    if (check.check_password("alice", "guess", "loopback") == Access::wrong_password) ++checked;
  }
  CHECK(check.check_password("alice", "wonder land", "192.0.2.1") == Access::granted);
}

TEST_CASE("http server: the cache of passwords confirms no guess during a pause") {
  WebAccess access;
  access.users = {{"alice", hash_of("wonder land")}};
  AccessCheck check(access);
  REQUIRE(check.check_password("alice", "wonder land", "loopback") == Access::granted);
  bool paused = false;
  for (int i = 0; i < 100 && !paused; ++i) {
    CHECK(check.check_password("alice", "guess", "loopback") != Access::granted);
    paused = check.check_password("alice", "wonder land", "loopback") == Access::later;
  }
  CHECK(paused);
}

TEST_CASE("http server: an invalid or occupied address is an error") {
  Served served;
  Echo site;
  for (const std::string& listen :
       {std::string("localhost:1"), std::string("9466"), std::string("127.0.0.1"),
        "127.0.0.1:" + std::to_string(served.port())}) {
    INFO(listen);
    HttpServerOptions options;
    options.listen = listen;
    CHECK_FALSE(HttpServer::open(site, std::move(options)).ok());
  }
}

TEST_CASE("http server: only IP addresses, localhost and configured names are its own hosts") {
  const std::set<std::string> names = {"ha.example.org"};
  for (const char* own : {"localhost", "LOCALHOST:80", "10.0.0.1", "10.0.0.1:9466", "[fe80::1]",
                          "[::1]:9466", "HA.example.org:443"}) {
    INFO(own);
    CHECK(is_own_host(own, names));
  }
  for (const char* other : {"", "example.org", "x.ha.example.org", "10.0.0.1.org", "[::1", "[x]",
                            "localhost:80:80", "localhost:x", "[::1]x", "10.0.0.1@evil.org"}) {
    INFO(other);
    CHECK_FALSE(is_own_host(other, names));
  }
}

TEST_CASE("http: the webhook requires its token and a bounded body, and the token reads nothing") {
  CHECK(reply_to(Served().port(), post_of("a")).status == 405);
  std::atomic<int> handled = 0;
  Served served([&](HttpServerOptions& options) {
    options.access.users["alice"] = hash_of("secret");
    const auto echo = [&](const HttpPost& post, const PostHandler::Respond& respond) {
      ++handled;
      respond({200, "text/plain", post.body});
    };
    options.handlers = {hook(echo)};
  });
  for (const char* wrong : {"", "Authorization: Bearer secreT\r\n", "Authorization: Bearer s\r\n",
                            "Authorization: Basic YWxpY2U6c2VjcmV0\r\n"}) {
    CHECK(reply_to(served.port(), post_of("a", wrong)).status == 401);
  }
  CHECK(served.rejected("wrong_password") == 4);
  CHECK(reply_to(served.port(), post_of(std::string(101, 'a'))).status == 413);
  const std::string headers = "Host: localhost\r\n" + kBearer;
  CHECK(
      http_get(served.port(), "/hook", headers + "Transfer-Encoding: chunked\r\n", "POST").status ==
      411);
  CHECK(http_get(served.port(), "/other", headers, "POST").status == 405);
  CHECK(http_get(served.port(), "/other", headers).status == 401);
  CHECK(handled == 0);
  CHECK(reply_to(served.port(), post_of(std::string(100, 'a'))).body == std::string(100, 'a'));
}

TEST_CASE("http: a request that waits for the webhook delays neither other clients nor the end") {
  std::promise<PostHandler::Respond> called;
  Served served([&](HttpServerOptions& options) {
    const auto keep = [&](const HttpPost&, const PostHandler::Respond& respond) {
      called.set_value(respond);
    };
    options.handlers = {hook(keep)};
  });
  const HttpClient client(served.port());
  REQUIRE(client.write(post_of("a")));
  const PostHandler::Respond respond = called.get_future().get();
  CHECK(http_get(served.port(), "/page").status == 200);
  CHECK(reply_to(served.port(), post_of("b")).status == 503);
  SECTION("the handler responds") {
    respond({200, "text/plain", "applied"});
    CHECK(parse_reply(client.read()).body == "applied");
  }
  SECTION("the server stops first") {
    served.server.reset();
    respond({200, "text/plain", "applied"});
    CHECK(parse_reply(client.read()).status == 0);
  }
}

TEST_CASE("http: a slow GET request needs the password, and does not delay other clients") {
  std::promise<PostHandler::Respond> called;
  Served served([&](HttpServerOptions& options) {
    options.access.users = {{"alice", hash_of("wonder land")}};
    options.get_later = [&](const HttpRequest& request, const PostHandler::Respond& respond) {
      if (request.path == "/slow") called.set_value(respond);
      return request.path == "/slow";
    };
  });
  CHECK(http_get(served.port(), "/slow").status == 401);
  const std::string right = login("YWxpY2U6d29uZGVyIGxhbmQ=");  // alice:wonder land
  const HttpClient client(served.port());
  REQUIRE(client.write("GET /slow HTTP/1.1\r\nConnection: close\r\n" + right + "\r\n"));
  const PostHandler::Respond respond = called.get_future().get();
  CHECK(http_get(served.port(), "/page", right).body == "/page");
  const bool stops = GENERATE(false, true);
  if (stops) served.server.reset();
  respond({200, "text/plain", "listed"});
  CHECK(parse_reply(client.read()).body == (stops ? "" : "listed"));
}

TEST_CASE("http: a WebSocket needs a ticket and the same origin, and ends with either side") {
  int ends[2];
  REQUIRE(::socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0);
  Descriptor stream(ends[0]);
  Served served([&](HttpServerOptions& options) {
    options.web_socket_path = "/socket";
    options.redeem = [&](const std::string& ticket) -> Result<Descriptor> {
      if (ticket != "good") return Error{"wrong"};
      return Descriptor(ends[1]);
    };
  });
  const auto upgrade = [](const HttpClient& client, const std::string& ticket, const char* origin) {
    REQUIRE(client.write("GET /socket?ticket=" + ticket +
                         " HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\n"
                         "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
                         "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nOrigin: " +
                         origin + "\r\n\r\n"));
    return parse_reply(client.read("\r\n\r\n"));
  };
  CHECK(upgrade(HttpClient(served.port()), "bad", "http://localhost").status == 403);
  CHECK(upgrade(HttpClient(served.port()), "good", "http://localhost:81").status == 403);
  CHECK(http_get(served.port(), "/socket?ticket=good").status == 400);
  const HttpClient client(served.port());
  REQUIRE_THAT(upgrade(client, "good", "http://localhost").head,
               Catch::Contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="));  // RFC 6455, section 1.3
  REQUIRE(client.write("\x82\x81    K"));  // a mask of spaces changes the case
  char byte = 0;
  CHECK((::read(stream.get(), &byte, 1) == 1 && byte == 'k'));
  REQUIRE(::write(stream.get(), "RFB", 3) == 3);
  CHECK(client.read("RFB") == "\x82\x03RFB");
  SECTION("the stream ends") {
    stream.reset();
  }
  SECTION("the client sends text") {
    REQUIRE(client.write("\x81\x81    K"));
  }
  SECTION("the server stops") {
    served.server.reset();
  }
  CHECK(client.closed_within(10'000));
}

}  // namespace http_server_test
