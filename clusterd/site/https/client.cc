#include "clusterd/site/https/client.h"

#include <curl/curl.h>
#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdio>
#include <ctime>
#include <optional>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/model/config/sites.h"
#include "clusterd/site/pairing/certificates.h"

namespace clusterd::site {
namespace {

using CurlList = std::unique_ptr<curl_slist, decltype(&curl_slist_free_all)>;

CurlList curl_list(std::initializer_list<std::string> items) {
  curl_slist* list = nullptr;
  for (const std::string& item : items) list = curl_slist_append(list, item.c_str());
  return {list, curl_slist_free_all};
}

// One request in progress. The static functions are called from C.
struct Transfer {
  using Clock = std::chrono::steady_clock;

  const ClientRequest& request;
  std::uint64_t position = 0;  // in the body
  std::uint64_t reported = 0;  // the highest position, which a repetition does not lower
  std::string response{};
  std::optional<ClientFailure> failure{};  // why a callback has ended the transfer
  curl_off_t bytes_moved = 0;
  Clock::time_point last_moved = Clock::now();

  [[nodiscard]] std::uint64_t length() const { return request.body.size() + request.tail.size(); }

  static std::size_t read(char* into, std::size_t, std::size_t room, void* self) noexcept {
    auto& transfer = *static_cast<Transfer*>(self);
    const ClientRequest& request = transfer.request;
    const std::size_t head = request.body.size();
    const std::size_t size = transfer.position < head
                                 ? request.body.copy(into, room, transfer.position)
                                 : request.tail.copy(into, room, transfer.position - head);
    if (size == 0) return 0;
    transfer.position += size;
    return transfer.report() ? size : CURL_READFUNC_ABORT;
  }

  // libcurl repeats a request if the server has closed the connection while it was unused.
  static int seek(void* self, curl_off_t offset, int origin) noexcept {
    if (origin != SEEK_SET) return CURL_SEEKFUNC_CANTSEEK;
    static_cast<Transfer*>(self)->position = static_cast<std::uint64_t>(offset);
    return CURL_SEEKFUNC_OK;
  }

  static std::size_t write(char* bytes, std::size_t, std::size_t size, void* self) noexcept {
    auto& transfer = *static_cast<Transfer*>(self);
    if (transfer.response.size() + size > transfer.request.max_response) {
      transfer.failure = {ClientFailure::Cause::other, "the response is too large"};
      return 0;
    }
    transfer.response.append(bytes, size);
    return size;
  }

  static int poll(void* self, curl_off_t, curl_off_t received, curl_off_t,
                  curl_off_t sent) noexcept {
    auto& transfer = *static_cast<Transfer*>(self);
    if (std::exchange(transfer.bytes_moved, received + sent) != received + sent) {
      transfer.last_moved = Clock::now();
    } else if (Clock::now() - transfer.last_moved > transfer.request.stall_timeout) {
      transfer.failure = {ClientFailure::Cause::unreachable, "the connection has stalled"};
      return 1;
    }
    return transfer.report() ? 0 : 1;
  }

  // Returns whether to continue. The time that the caller sleeps is not a stall.
  bool report() {
    if (!request.progress) return true;
    const auto before = Clock::now();
    reported = std::max(reported, position);
    if (!request.progress(reported)) failure = {ClientFailure::Cause::cancelled, "cancelled"};
    last_moved += Clock::now() - before;
    return !failure;
  }
};

ClientFailure classify_failure(CURLcode code, const std::string& detail) {
  using Cause = ClientFailure::Cause;
  // With TLS 1.3 the server's alert can arrive after the handshake, and has no code of its own.
  if (code == CURLE_PEER_FAILED_VERIFICATION || detail.find("alert") != std::string::npos ||
      detail.find("unrecognized name") != std::string::npos) {
    return {Cause::certificate,
            fmt::format("the sites do not have the two halves of one pairing, or a clock is wrong. "
                        "Run `clusterctl site pair` again ({})",
                        detail)};
  }
  const bool is_local = code == CURLE_OUT_OF_MEMORY || code == CURLE_SSL_CERTPROBLEM ||
                        code == CURLE_SSL_CACERT_BADFILE || code == CURLE_NOT_BUILT_IN;
  return {is_local ? Cause::other : Cause::unreachable, detail};
}

}  // namespace

struct Client::Handle {
  std::string host;  // the name in the other site's certificate
  SiteCredentials credentials;
  std::unique_ptr<CURL, decltype(&curl_easy_cleanup)> curl{nullptr, curl_easy_cleanup};
  CURLcode refused = CURLE_OK;  // the first option that libcurl has not accepted

  template <class Value>
  void set(CURLoption option, Value value) {
    if (refused == CURLE_OK) refused = curl_easy_setopt(curl.get(), option, value);
  }
  void set_pem(CURLoption option, std::string& text) {
    curl_blob blob{text.data(), text.size(), CURL_BLOB_COPY};
    set(option, &blob);
  }

  void configure_tls() {
    std::string trusted = trusted_authorities(credentials);
    set_pem(CURLOPT_CAINFO_BLOB, trusted);
    set_pem(CURLOPT_SSLCERT_BLOB, credentials.own.certificate);
    set_pem(CURLOPT_SSLKEY_BLOB, credentials.own.key);
    // The system's authorities must not be trusted.
    set(CURLOPT_CAINFO, static_cast<const char*>(nullptr));
    set(CURLOPT_CAPATH, static_cast<const char*>(nullptr));
    set(CURLOPT_SSLVERSION, static_cast<long>(CURL_SSLVERSION_TLSv1_3));
    set(CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
    set(CURLOPT_PROXY, "");
    set(CURLOPT_NOSIGNAL, 1L);
  }

  ClientResult perform(const SiteAddress& address, const ClientRequest& request) {
    const bool is_ipv6 = address.host.find(':') != std::string::npos;
    const CurlList target =
        curl_list({is_ipv6 ? fmt::format("::[{}]:{}", address.host, address.port)
                           : fmt::format("::{}:{}", address.host, address.port)});
    // Waiting for "100 Continue" would cost a round trip.
    const CurlList headers = curl_list({"Expect:", "Content-Type: application/octet-stream"});
    Transfer transfer{request};
    std::array<char, CURL_ERROR_SIZE> detail{};
    configure_tls();
    set(CURLOPT_URL, fmt::format("https://{}{}", host, request.path).c_str());
    set(CURLOPT_CONNECT_TO, target.get());
    set(CURLOPT_HTTPHEADER, headers.get());
    set(CURLOPT_ERRORBUFFER, detail.data());
    set(CURLOPT_CONNECTTIMEOUT_MS, static_cast<long>(request.connect_timeout.count()));
    set(CURLOPT_TIMEOUT_MS, static_cast<long>(request.timeout.count()));
    set(CURLOPT_POST, 1L);
    set(CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(transfer.length()));
    set(CURLOPT_READFUNCTION, Transfer::read);
    set(CURLOPT_SEEKFUNCTION, Transfer::seek);
    set(CURLOPT_WRITEFUNCTION, Transfer::write);
    set(CURLOPT_XFERINFOFUNCTION, Transfer::poll);
    for (const CURLoption option :
         {CURLOPT_READDATA, CURLOPT_SEEKDATA, CURLOPT_WRITEDATA, CURLOPT_XFERINFODATA}) {
      set(option, &transfer);
    }
    set(CURLOPT_NOPROGRESS, 0L);
    const CURLcode code = refused != CURLE_OK ? refused : curl_easy_perform(curl.get());
    long status = 0;
    curl_easy_getinfo(curl.get(), CURLINFO_RESPONSE_CODE, &status);
    curl_easy_reset(curl.get());  // forgets the pointers to this frame, and keeps the connections
    if (transfer.failure) return *transfer.failure;
    if (code != CURLE_OK) {
      return classify_failure(code, detail[0] != '\0' ? detail.data() : curl_easy_strerror(code));
    }
    return ClientResponse{static_cast<int>(status), std::move(transfer.response)};
  }

  ClientResult send(const std::string& address, const ClientRequest& request) {
    using Cause = ClientFailure::Cause;
    const auto parsed = parse_site_address(address);
    if (!parsed) return ClientFailure{Cause::other, "invalid address"};
    if (!curl) return ClientFailure{Cause::other, "cannot initialize libcurl"};
    if (std::time(nullptr) > credentials.own.expires.ms / 1000) {
      return ClientFailure{Cause::certificate,
                           "the certificates have expired. Run `clusterctl site pair` again"};
    }
    return perform(*parsed, request);
  }
};

Client::Client(const std::string& site, SiteCredentials credentials)
    : handle_(std::make_unique<Handle>()) {
  static const CURLcode initialized = curl_global_init(CURL_GLOBAL_DEFAULT);
  handle_->host = certificate_name(credentials.pairing, site);
  handle_->credentials = std::move(credentials);
  if (initialized == CURLE_OK) handle_->curl.reset(curl_easy_init());
}

Client::~Client() = default;

ClientResult Client::send(const std::string& address, const ClientRequest& request) {
  ClientResult result = handle_->send(address, request);
  if (auto* failure = std::get_if<ClientFailure>(&result)) {
    failure->message = sanitize_line(address + ": " + failure->message, limits::kDetail);
  }
  return result;
}

}  // namespace clusterd::site
