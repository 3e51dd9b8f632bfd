#include "clusterd/site/sealed_credentials.h"

#include <utility>

#include "resource-agents/libvirt/stores/firmware_store.h"

namespace clusterd::site {
namespace {

constexpr const char* kSealedSiteKey = "site key";

Result<libvirt::firmware::KeyRing> load_key_ring(const KeyFiles& files) {
  return libvirt::FirmwareStore({.key_file = files.corosync_key}, files.state_dir, {}).keys();
}

}  // namespace

Result<SiteCertificate> seal_certificate(const KeyFiles& files, SiteCertificate plain) {
  const auto ring = load_key_ring(files);
  if (!ring) return ring.error();
  FirmwareFile sealed;
  if (const Status done = ring.value().seal(kSealedSiteKey, plain.key, sealed); !done) {
    return done.error();
  }
  plain.key = std::move(sealed.content);
  plain.sealed_with = sealed.key;
  return plain;
}

Result<SiteCredentials> open_credentials(const KeyFiles& files, SiteCredentials credentials) {
  if (credentials.own.sealed_with == FirmwareKeyId{}) return credentials;
  const auto ring = load_key_ring(files);
  if (!ring) return ring.error();
  auto key = ring.value().open(
      kSealedSiteKey, {.key = credentials.own.sealed_with, .content = credentials.own.key});
  if (!key) return key.error().in("cannot decrypt the credentials of the pairing");
  credentials.own.key = Ciphertext(std::move(key).value());
  credentials.own.sealed_with = {};
  return credentials;
}

}  // namespace clusterd::site
