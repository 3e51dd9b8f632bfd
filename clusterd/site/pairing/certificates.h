// Creates and verifies the certificates of a pairing between two sites.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/data/site_pairing.h"

namespace clusterd::site {

struct Pairing {
  SiteCredentials first;
  SiteCredentials second;
};

// Creates an authority, signs a certificate for each of the two sites, and discards the authority's
// key. The certificates are valid from `from` until `until`. Fails only if GnuTLS does.
[[nodiscard]] Result<Pairing> create_pairing(const std::string& first, const std::string& second,
                                             ClusterTime from, ClusterTime until);

// Creates a new authority and a certificate of `site` for an existing pairing, as create_pairing()
// does. `pairing` is SiteCredentials::pairing.
[[nodiscard]] Result<SiteCertificate> renew_certificate(const std::string& pairing,
                                                        const std::string& site, ClusterTime from,
                                                        ClusterTime until);
// Fails unless `pem` is one certificate of an authority. Accepts any input.
[[nodiscard]] Status check_authority(const std::string& pem);
// Returns the authorities that may sign the other site's certificate, as one PEM text.
[[nodiscard]] std::string trusted_authorities(const SiteCredentials& credentials);

// Returns the DNS name in the certificate of `site`. It differs for each pairing, so it also
// selects the credentials in a server with several peers. It is never resolved.
[[nodiscard]] std::string certificate_name(const std::string& pairing, const std::string& site);

// Checks that the certificate is that of `site`, is signed by the authority, is valid now and
// matches the plain key. Returns when it expires.
[[nodiscard]] Result<ClusterTime> verify_credentials(const SiteCredentials& credentials,
                                                     const std::string& site);

}  // namespace clusterd::site
