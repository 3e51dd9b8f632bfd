#include "clusterd/adapters/http/access_check.h"

#include <fmt/core.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <microhttpd.h>
#include <netdb.h>
#include <netinet/in.h>

#include <algorithm>
#include <memory>
#include <stdexcept>

#include "clusterd/adapters/credentials/hashes.h"

namespace clusterd::http {
namespace {

constexpr int kPauseFactor = 4;  // the pause, as a multiple of the time that the failed check took
constexpr std::chrono::seconds kLeastLoginPause{1};
constexpr std::size_t kMaxKnown = 1024;
constexpr std::size_t kMaxSuspects = 256;
constexpr std::chrono::seconds kSuspectFor{60};  // after its last wrong password

struct MhdFree {
  void operator()(char* text) const { MHD_free(text); }
};
using MhdText = std::unique_ptr<char, MhdFree>;

// libmicrohttpd requests a client certificate but does not verify it.
bool has_valid_certificate(MHD_Connection* connection) {
  const auto* info = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_GNUTLS_SESSION);
  if (info == nullptr) return false;
  char purpose[] = GNUTLS_KP_TLS_WWW_CLIENT;
  gnutls_typed_vdata_st wanted{GNUTLS_DT_KEY_PURPOSE_OID, reinterpret_cast<unsigned char*>(purpose),
                               0};
  unsigned problems = 0;
  const auto session = static_cast<gnutls_session_t>(info->tls_session);
  return gnutls_certificate_verify_peers(session, &wanted, 1, &problems) == 0 && problems == 0;
}

// Returns the client's address as a key. A local user can choose any address of 127.0.0.0/8 and an
// IPv6 host any address of its /64, so each of these ranges is one key.
std::string source_of(MHD_Connection* connection) {
  const sockaddr* address =
      MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
  std::string ipv4;
  if (address->sa_family == AF_INET6) {
    const in6_addr& ipv6 = reinterpret_cast<const sockaddr_in6*>(address)->sin6_addr;
    const std::string bytes(reinterpret_cast<const char*>(&ipv6), sizeof ipv6);
    if (IN6_IS_ADDR_LOOPBACK(&ipv6)) return "loopback";
    if (!IN6_IS_ADDR_V4MAPPED(&ipv6)) return bytes.substr(0, 8);
    ipv4 = bytes.substr(12);
  } else {
    const in_addr& plain = reinterpret_cast<const sockaddr_in*>(address)->sin_addr;
    ipv4.assign(reinterpret_cast<const char*>(&plain), sizeof plain);
  }
  return ipv4.front() == IN_LOOPBACKNET ? "loopback" : ipv4;
}

std::array<unsigned char, 32> random_key() {
  std::array<unsigned char, 32> key{};
  if (gnutls_rnd(GNUTLS_RND_KEY, key.data(), key.size()) < 0) {
    throw std::runtime_error("GnuTLS cannot generate random numbers");
  }
  return key;
}

}  // namespace

std::string address_of(MHD_Connection* connection) {
  const sockaddr* address =
      MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
  const socklen_t size =
      address->sa_family == AF_INET6 ? sizeof(sockaddr_in6) : sizeof(sockaddr_in);
  char text[NI_MAXHOST];
  const bool known =
      ::getnameinfo(address, size, text, sizeof text, nullptr, 0, NI_NUMERICHOST) == 0;
  return known ? text : "unknown";
}

std::string random_secret() {
  std::string text;
  for (const unsigned char byte : random_key()) text += fmt::format("{:02x}", byte);
  return text;
}

AccessCheck::AccessCheck(const WebAccess& access) : access_(access), salt_(random_key()) {}

Access AccessCheck::of(MHD_Connection* connection) {
  if (!access_.tls.client_ca.empty() && !has_valid_certificate(connection))
    return Access::no_certificate;
  if (access_.users.empty()) return Access::granted;
  char* raw_password = nullptr;
  const MhdText user(MHD_basic_auth_get_username_password(connection, &raw_password));
  const MhdText password(raw_password);
  if (user == nullptr || password == nullptr) return Access::no_password;
  return check_password(user.get(), password.get(), source_of(connection));
}

Access AccessCheck::of_transport(MHD_Connection* connection) const {
  if (access_.tls.certificates.empty() && source_of(connection) != "loopback") {
    return Access::clear_text;
  }
  if (!access_.tls.client_ca.empty() && !has_valid_certificate(connection)) {
    return Access::no_certificate;
  }
  return Access::granted;
}

Access AccessCheck::check_login(MHD_Connection* connection,
                                const std::function<bool()>& is_correct) {
  return throttle(source_of(connection), kLeastLoginPause, is_correct);
}

Access AccessCheck::check_password(const std::string& user, const std::string& password,
                                   const std::string& source) {
  Digest digest{};
  const std::string credentials = user + ":" + password;
  if (gnutls_hmac_fast(GNUTLS_MAC_SHA256, salt_.data(), salt_.size(), credentials.data(),
                       credentials.size(), digest.data()) < 0) {
    return Access::later;
  }
  // The cache must not let an attacker test guesses during a pause. An entry is therefore valid
  // only for one source, and until that source sends another password for the user.
  const std::string key = user + ":" + source;
  const auto known = known_.find(key);
  if (known != known_.end() &&
      gnutls_memcmp(known->second.data(), digest.data(), digest.size()) == 0) {
    return Access::granted;
  }
  known_.erase(key);
  // An unknown user takes just as long, so that timing does not reveal which users exist.
  const auto entry = access_.users.find(user);
  const bool exists = entry != access_.users.end();
  const std::string& hash = exists ? entry->second : access_.users.begin()->second;
  const Access access =
      throttle(source, {}, [&] { return credentials::is_hash_of(hash, password) && exists; });
  if (access != Access::granted) return access;
  if (known_.size() >= kMaxKnown) known_.erase(known_.begin());
  known_[key] = digest;
  return access;
}

Access AccessCheck::throttle(const std::string& source, Clock::duration least_pause,
                             const std::function<bool()>& is_correct) {
  const auto begin = Clock::now();
  while (!suspects_.empty() && suspects_.front().until <= begin) suspects_.pop_front();
  const auto is_source = [&](const Suspect& other) { return other.source == source; };
  const bool suspect = std::ranges::any_of(suspects_, is_source);
  Clock::time_point& next_guess = suspect ? next_of_suspects_ : next_of_others_;
  if (begin < next_guess) return Access::later;
  if (is_correct()) return Access::granted;
  const auto end = Clock::now();
  next_guess = end + std::max(least_pause, kPauseFactor * (end - begin));
  std::erase_if(suspects_, is_source);
  suspects_.push_back({source, end + kSuspectFor});
  if (suspects_.size() > kMaxSuspects) suspects_.pop_front();
  return Access::wrong_password;
}

}  // namespace clusterd::http
