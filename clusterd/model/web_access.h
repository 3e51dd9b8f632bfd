// The TLS settings and passwords that protect a node's metrics and web console. They contain the
// server's private key, so they are never replicated or displayed.
#pragma once

#include <map>
#include <string>

namespace clusterd {

enum class TlsVersion { tls12, tls13 };

// All strings are in PEM format.
struct WebTls {
  std::string certificates;  // the server's certificate chain; empty: TLS is disabled
  std::string key;
  std::string client_ca;  // the CAs for client certificates; empty: none is required
  TlsVersion min_version = TlsVersion::tls12;
  TlsVersion max_version = TlsVersion::tls13;
};

struct WebAccess {
  WebTls tls;
  std::map<std::string, std::string> users;  // name to bcrypt hash; empty: no password is required
};

}  // namespace clusterd
