// The credentials with which two sites authenticate each other (docs/design/sites.md#pairing).
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/vm/firmware.h"

namespace clusterd {

inline constexpr std::size_t kMaxPemBytes = 2048;

inline constexpr Duration kSiteCertificateLifetime = std::chrono::days(365);
// A certificate is valid from this long before its creation, because the sites' clocks may differ.
inline constexpr Duration kSiteClockTolerance = std::chrono::days(1);

// A certificate of this site, as PEM text. The key of its authority no longer exists.
struct SiteCertificate {
  std::string authority;
  std::string certificate;
  // The daemon encrypts it like firmware state, so the engine, the log and recordings never have
  // the plain key. Adapters decrypt it with clusterd/site/sealed_credentials.h.
  Ciphertext key;
  FirmwareKeyId sealed_with;  // 0: `key` is plain
  ClusterTime expires;

  CLUSTERD_FIELDS(s.authority, s.certificate, s.key, s.sealed_with, s.expires);
  friend bool operator==(const SiteCertificate&, const SiteCertificate&) = default;
};

// One site's half of a pairing. At first, one authority has signed the certificates of both sites.
// Each renewal of a site's certificate comes with a new authority for that site.
struct SiteCredentials {
  SiteCertificate own;
  std::string pairing = own.authority;  // the first authority, from which the names are derived
  std::string peer_authority = own.authority;
  std::optional<SiteCertificate> next{};  // replaces `own` once the other site trusts it
  std::string next_peer_authority{};      // is trusted too; empty if the other site has none
  ClusterTime peer_renewed{};             // when the last of those was accepted

  CLUSTERD_FIELDS(s.own, s.pairing, s.peer_authority, s.next, s.next_peer_authority,
                  s.peer_renewed);
  friend bool operator==(const SiteCredentials&, const SiteCredentials&) = default;
};

// What a site sends the other one about the renewal of both certificates.
struct RenewalView {
  Digest authority{};            // of the sender's certificate
  std::string next_authority{};  // of the sender's next certificate; empty if it has none
  Digest trusted{};              // the receiver's next authority, as the sender has logged it

  CLUSTERD_FIELDS(s.authority, s.next_authority, s.trusted);
  friend bool operator==(const RenewalView&, const RenewalView&) = default;
};

// Creates the next certificate of this site for the pairing with `site`. The reply is
// SiteCertificateCreated.
struct CreateSiteCertificate {
  std::string site;

  CLUSTERD_FIELDS(s.site);
};

struct SiteCertificateCreated {
  std::string site;
  Digest pairing{};                       // of SiteCredentials::pairing
  std::optional<SiteCertificate> next{};  // with an encrypted key
  std::string error{};                    // why there is none

  CLUSTERD_FIELDS(s.site, s.pairing, s.next, s.error);
};

// Log entry: stores this site's next certificate. Without one, it takes the steps of a renewal that
// follow from the other site's view.
struct RenewSiteCertificates {
  std::string site;
  Digest pairing{};  // these two are as in SiteCertificateCreated
  std::optional<SiteCertificate> next{};

  CLUSTERD_FIELDS(s.site, s.pairing, s.next);
};

// Control request: replaces the credentials for a declared site, or removes them.
struct PairSite {
  std::string site;
  std::optional<SiteCredentials> credentials;

  CLUSTERD_FIELDS(s.site, s.credentials);
};

struct PairSiteEntry {
  PairSite request;
  std::uint64_t command = 0;
  std::string by{};

  CLUSTERD_FIELDS(s.request, s.command, s.by);
};

}  // namespace clusterd
