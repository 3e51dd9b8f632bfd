// Encrypts and decrypts the private key of a pairing, with the key that protects firmware state.
//
// Both functions read small local files, and any thread may call them.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/data/site_pairing.h"

namespace clusterd::site {

struct KeyFiles {
  std::string corosync_key;  // FirmwareOptions::key_file
  std::string state_dir;
};

// Fails if Corosync has no authentication key.
[[nodiscard]] Result<SiteCertificate> seal_certificate(const KeyFiles& files,
                                                       SiteCertificate plain);

// Returns credentials whose own key is plain, for Client and Server. Fails if this node has never
// had the Corosync key with which they were encrypted.
[[nodiscard]] Result<SiteCredentials> open_credentials(const KeyFiles& files,
                                                       SiteCredentials credentials);

}  // namespace clusterd::site
