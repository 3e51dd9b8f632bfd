#include "clusterd/adapters/http/access_check.h"

#include <crypt.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <microhttpd.h>
#include <netinet/in.h>

#include <algorithm>
#include <memory>
#include <stdexcept>

namespace clusterd::http {
namespace {

constexpr int kPauseFactor = 4;  // the pause, as a multiple of the time that the failed check took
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

bool is_hash_of(const std::string& hash, const std::string& password) {
  const auto work = std::make_unique<crypt_data>();
  const char* made = ::crypt_rn(password.c_str(), hash.c_str(), work.get(), sizeof(crypt_data));
  return made != nullptr && hash.size() == std::string_view(made).size() &&
         gnutls_memcmp(made, hash.data(), hash.size()) == 0;
}

}  // namespace

AccessCheck::AccessCheck(const WebAccess& access) : access_(access) {
  if (gnutls_rnd(GNUTLS_RND_KEY, salt_.data(), salt_.size()) < 0) {
    throw std::runtime_error("GnuTLS cannot generate random numbers");
  }
}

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

Access AccessCheck::of_bearer(MHD_Connection* connection, const std::string& token) const {
  if (access_.tls.certificates.empty() && source_of(connection) != "loopback") {
    return Access::clear_text;
  }
  if (!access_.tls.client_ca.empty() && !has_valid_certificate(connection)) {
    return Access::no_certificate;
  }
  const char* header = MHD_lookup_connection_value(connection, MHD_HEADER_KIND, "Authorization");
  const std::string_view given = header == nullptr ? "" : header;
  const std::string expected = "Bearer " + token;
  const bool equal = given.size() == expected.size() &&
                     gnutls_memcmp(given.data(), expected.data(), given.size()) == 0;
  return equal ? Access::granted : Access::wrong_token;
}

Access AccessCheck::check_password(const std::string& user, const std::string& password,
                                   const std::string& source) {
  Digest digest{};
  const std::string credentials = user + ":" + password;
  if (gnutls_hmac_fast(GNUTLS_MAC_SHA256, salt_.data(), salt_.size(), credentials.data(),
                       credentials.size(), digest.data()) < 0) {
    return Access::later;
  }
  const auto known = known_.find(user);
  if (known != known_.end() &&
      gnutls_memcmp(known->second.data(), digest.data(), digest.size()) == 0) {
    return Access::granted;
  }
  const auto begin = Clock::now();
  while (!suspects_.empty() && suspects_.front().until <= begin) suspects_.pop_front();
  const auto is_source = [&](const Suspect& other) { return other.source == source; };
  const bool suspect = std::ranges::any_of(suspects_, is_source);
  Clock::time_point& next_guess = suspect ? next_of_suspects_ : next_of_others_;
  if (begin < next_guess) return Access::later;
  // An unknown user takes just as long, so that timing does not reveal which users exist.
  const auto entry = access_.users.find(user);
  const bool exists = entry != access_.users.end();
  const std::string& hash = exists ? entry->second : access_.users.begin()->second;
  if (is_hash_of(hash, password) && exists) {
    known_[user] = digest;
    return Access::granted;
  }
  const auto end = Clock::now();
  next_guess = end + kPauseFactor * (end - begin);
  std::erase_if(suspects_, is_source);
  suspects_.push_back({source, end + kSuspectFor});
  if (suspects_.size() > kMaxSuspects) suspects_.pop_front();
  return Access::wrong_password;
}

}  // namespace clusterd::http
