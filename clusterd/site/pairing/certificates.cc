#include "clusterd/site/pairing/certificates.h"

#include <fmt/format.h>
#include <gnutls/crypto.h>
#include <gnutls/x509.h>

#include <array>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/site/pairing/tls_objects.h"

namespace clusterd::site {
namespace {

using Certificate = TlsObject<gnutls_x509_crt_t>;
using PrivateKey = TlsObject<gnutls_x509_privkey_t>;

// GnuTLS returns a negative code for an error. This unwinds the long sequences of its calls.
struct TlsError {
  int code;
  [[nodiscard]] Error error() const { return {gnutls_strerror(code)}; }
};

void require(int code) {
  if (code < 0) throw TlsError{code};
}

template <class Handle>
TlsObject<Handle> make_object(int (*create)(Handle*), void (*destroy)(Handle)) {
  Handle handle = nullptr;
  require(create(&handle));
  return {handle, destroy};
}

gnutls_datum_t datum_of(const std::string& text) {
  return {reinterpret_cast<unsigned char*>(const_cast<char*>(text.data())),
          static_cast<unsigned>(text.size())};
}

std::string take_text(gnutls_datum_t datum) {
  std::string text(reinterpret_cast<const char*>(datum.data), datum.size);
  gnutls_memset(datum.data, 0, datum.size);
  gnutls_free(datum.data);
  return text;
}

struct Signed {
  PrivateKey key = make_object(gnutls_x509_privkey_init, gnutls_x509_privkey_deinit);
  Certificate certificate = make_object(gnutls_x509_crt_init, gnutls_x509_crt_deinit);

  [[nodiscard]] std::string certificate_pem() const {
    gnutls_datum_t text{};
    require(gnutls_x509_crt_export2(certificate.get(), GNUTLS_X509_FMT_PEM, &text));
    return take_text(text);
  }
  [[nodiscard]] std::string key_pem() const {
    gnutls_datum_t text{};
    require(gnutls_x509_privkey_export2_pkcs8(key.get(), GNUTLS_X509_FMT_PEM, nullptr,
                                              GNUTLS_PKCS_PLAIN, &text));
    return take_text(text);
  }
};

// Without an `authority`, the result is a new authority.
Signed issue(const std::string& name, const Signed* authority, ClusterTime from,
             ClusterTime until) {
  Signed made;
  gnutls_x509_crt_t certificate = made.certificate.get();
  require(gnutls_x509_privkey_generate(made.key.get(), GNUTLS_PK_ECDSA,
                                       GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP256R1), 0));
  std::array<unsigned char, 16> serial{};
  require(gnutls_rnd(GNUTLS_RND_NONCE, serial.data(), serial.size()));
  serial[0] = 1;  // a serial number is positive, and has no leading zero
  const auto name_size = static_cast<unsigned>(name.size());
  require(gnutls_x509_crt_set_version(certificate, 3));
  require(gnutls_x509_crt_set_serial(certificate, serial.data(), serial.size()));
  require(gnutls_x509_crt_set_key(certificate, made.key.get()));
  require(gnutls_x509_crt_set_activation_time(certificate, from.ms / 1000));
  require(gnutls_x509_crt_set_expiration_time(certificate, until.ms / 1000));
  require(gnutls_x509_crt_set_dn_by_oid(certificate, GNUTLS_OID_X520_COMMON_NAME, 0, name.data(),
                                        name_size));
  if (authority == nullptr) {
    require(gnutls_x509_crt_set_basic_constraints(certificate, 1, 0));
    require(gnutls_x509_crt_set_key_usage(certificate, GNUTLS_KEY_KEY_CERT_SIGN));
  } else {
    require(gnutls_x509_crt_set_basic_constraints(certificate, 0, -1));
    require(gnutls_x509_crt_set_key_usage(certificate, GNUTLS_KEY_DIGITAL_SIGNATURE));
    require(gnutls_x509_crt_set_key_purpose_oid(certificate, GNUTLS_KP_TLS_WWW_SERVER, 0));
    require(gnutls_x509_crt_set_key_purpose_oid(certificate, GNUTLS_KP_TLS_WWW_CLIENT, 0));
    require(gnutls_x509_crt_set_subject_alt_name(certificate, GNUTLS_SAN_DNSNAME, name.data(),
                                                 name_size, GNUTLS_FSAN_SET));
  }
  const Signed& signer = authority == nullptr ? made : *authority;
  require(gnutls_x509_crt_sign2(certificate, signer.certificate.get(), signer.key.get(),
                                GNUTLS_DIG_SHA256, 0));
  return made;
}

SiteCertificate issue_for_site(const Signed& authority, const std::string& name, ClusterTime from,
                               ClusterTime until) {
  const Signed made = issue(name, &authority, from, until);
  return {authority.certificate_pem(), made.certificate_pem(), Ciphertext(made.key_pem()),
          FirmwareKeyId{}, ClusterTime{until.ms / 1000 * 1000}};
}

Certificate parse_certificate(const std::string& pem) {
  Certificate certificate = make_object(gnutls_x509_crt_init, gnutls_x509_crt_deinit);
  const gnutls_datum_t text = datum_of(pem);
  require(gnutls_x509_crt_import(certificate.get(), &text, GNUTLS_X509_FMT_PEM));
  return certificate;
}

}  // namespace

Result<Pairing> create_pairing(const std::string& first, const std::string& second,
                               ClusterTime from, ClusterTime until) try {
  const Signed authority = issue("clusterd pairing", nullptr, from, until);
  const auto half = [&](const std::string& site) {
    const std::string name = certificate_name(authority.certificate_pem(), site);
    return SiteCredentials{issue_for_site(authority, name, from, until)};
  };
  return Pairing{half(first), half(second)};
} catch (const TlsError& failure) {
  return failure.error().in("cannot create the certificates");
}

Result<SiteCertificate> renew_certificate(const std::string& pairing, const std::string& site,
                                          ClusterTime from, ClusterTime until) try {
  // TLS libraries find an issuer by its name, so two trusted authorities need different names.
  const Signed authority = issue(fmt::format("clusterd renewal {}", from.ms), nullptr, from, until);
  return issue_for_site(authority, certificate_name(pairing, site), from, until);
} catch (const TlsError& failure) {
  return failure.error().in("cannot create the certificate");
}

Status check_authority(const std::string& pem) try {
  gnutls_datum_t text{};
  const Certificate authority = parse_certificate(pem);
  require(gnutls_x509_crt_export2(authority.get(), GNUTLS_X509_FMT_PEM, &text));
  if (take_text(text) == pem && gnutls_x509_crt_get_ca_status(authority.get(), nullptr) == 1) {
    return ok_status();
  }
  return Error{"it is not one certificate of an authority"};
} catch (const TlsError& failure) {
  return failure.error();
}

std::string trusted_authorities(const SiteCredentials& credentials) {
  return credentials.peer_authority + credentials.next_peer_authority;
}

std::string certificate_name(const std::string& pairing, const std::string& site) {
  const std::string input = pairing + site;
  std::array<unsigned char, 32> hash{};
  const int code = gnutls_hash_fast(GNUTLS_DIG_SHA256, input.data(), input.size(), hash.data());
  CLUSTERD_ASSERT(code == 0);
  return fmt::format("{:02x}.clusterd.invalid", fmt::join(hash.begin(), hash.begin() + 16, ""));
}

Result<TlsObject<gnutls_certificate_credentials_t>> load_credentials(
    const SiteCredentials& credentials) try {
  auto loaded =
      make_object(gnutls_certificate_allocate_credentials, gnutls_certificate_free_credentials);
  const std::string trusted = trusted_authorities(credentials);
  const gnutls_datum_t authority = datum_of(trusted);
  const gnutls_datum_t certificate = datum_of(credentials.own.certificate);
  const gnutls_datum_t key = datum_of(credentials.own.key);
  require(gnutls_certificate_set_x509_trust_mem(loaded.get(), &authority, GNUTLS_X509_FMT_PEM));
  require(
      gnutls_certificate_set_x509_key_mem(loaded.get(), &certificate, &key, GNUTLS_X509_FMT_PEM));
  return loaded;
} catch (const TlsError& failure) {
  return failure.error();
}

Result<ClusterTime> verify_credentials(const SiteCredentials& credentials,
                                       const std::string& site) try {
  if (const auto loaded = load_credentials(credentials); !loaded) return loaded.error();
  const Certificate authority = parse_certificate(credentials.own.authority);
  const Certificate certificate = parse_certificate(credentials.own.certificate);
  gnutls_x509_crt_t trusted = authority.get();
  unsigned problems = 0;
  require(gnutls_x509_crt_verify(certificate.get(), &trusted, 1, 0, &problems));
  if (problems != 0) {
    gnutls_datum_t text{};
    require(gnutls_certificate_verification_status_print(problems, GNUTLS_CRT_X509, &text, 0));
    return Error{trimmed(take_text(text))};
  }
  const std::string name = certificate_name(credentials.pairing, site);
  if (gnutls_x509_crt_check_hostname(certificate.get(), name.c_str()) == 0) {
    return Error{"the certificate was not issued for " + site};
  }
  return ClusterTime{std::int64_t{gnutls_x509_crt_get_expiration_time(certificate.get())} * 1000};
} catch (const TlsError& failure) {
  return failure.error();
}

}  // namespace clusterd::site
