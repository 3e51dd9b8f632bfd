// The credentials with which two sites authenticate each other (docs/decisions/0053).
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/time.h"
#include "clusterd/model/vm/firmware.h"

namespace clusterd {

inline constexpr std::size_t kMaxPemBytes = 2048;

// One site's half of a pairing, as PEM text. The authority has signed two certificates, one for
// each site, and its own key no longer exists.
struct SiteCredentials {
  std::string authority;
  std::string certificate;
  // The daemon encrypts it like firmware state, so the engine, the log and recordings never have
  // the plain key. Adapters decrypt it with resource-agents/site/sealed_credentials.h.
  Ciphertext key;
  FirmwareKeyId sealed_with;  // 0: `key` is plain
  ClusterTime expires;        // of both certificates

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.authority, s.certificate, s.key, s.sealed_with, s.expires);
  }
  friend bool operator==(const SiteCredentials&, const SiteCredentials&) = default;
};

// Control request: replaces the credentials for a declared site, or removes them.
struct PairSite {
  std::string site;
  std::optional<SiteCredentials> credentials;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.site, s.credentials);
  }
};

struct PairSiteEntry {
  PairSite request;
  std::uint64_t command = 0;
  std::string by{};

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.request, s.command, s.by);
  }
};

}  // namespace clusterd
