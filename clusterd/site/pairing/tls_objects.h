// Owners of GnuTLS objects.
#pragma once

#include <gnutls/gnutls.h>

#include <memory>
#include <string>
#include <type_traits>

#include "clusterd/base/result.h"
#include "clusterd/model/data/site_pairing.h"

namespace clusterd::site {

template <class Handle>
using TlsObject = std::unique_ptr<std::remove_pointer_t<Handle>, void (*)(Handle)>;

// Returns credentials for a session that presents the certificate and trusts only the other
// site's authorities.
// Fails if a PEM text is invalid, or if the key does not match the certificate.
[[nodiscard]] Result<TlsObject<gnutls_certificate_credentials_t>> load_credentials(
    const SiteCredentials& credentials);

}  // namespace clusterd::site
