#include "tests/support/certificates.h"

#include <arpa/inet.h>
#include <gnutls/x509.h>
#include <netinet/in.h>

#include <ctime>
#include <memory>

#include "tests/support/catch.h"

namespace clusterd::test {
namespace {

struct Free {
  void operator()(gnutls_x509_crt_t crt) const { gnutls_x509_crt_deinit(crt); }
  void operator()(gnutls_x509_privkey_t key) const { gnutls_x509_privkey_deinit(key); }
};
using Crt = std::unique_ptr<gnutls_x509_crt_int, Free>;
using Key = std::unique_ptr<gnutls_x509_privkey_int, Free>;

void must(int result) {
  INFO(gnutls_strerror(result));
  REQUIRE(result >= 0);
}

Crt new_crt() {
  gnutls_x509_crt_t crt = nullptr;
  must(gnutls_x509_crt_init(&crt));
  return Crt(crt);
}

Key new_key() {
  gnutls_x509_privkey_t key = nullptr;
  must(gnutls_x509_privkey_init(&key));
  return Key(key);
}

gnutls_datum_t datum(const std::string& text) {
  return {reinterpret_cast<unsigned char*>(const_cast<char*>(text.data())),
          static_cast<unsigned>(text.size())};
}

std::string taken(gnutls_datum_t pem) {
  std::string text(reinterpret_cast<char*>(pem.data), pem.size);
  gnutls_free(pem.data);
  return text;
}

// Creates a certificate that is signed by `issuer`, or self-signed if that is null.
Certified make(const Certified* issuer) {
  static unsigned char serial = 0;
  const Key key = new_key();
  must(gnutls_x509_privkey_generate(key.get(), GNUTLS_PK_ECDSA,
                                    GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP256R1), 0));
  const Crt crt = new_crt();
  const std::string name = issuer == nullptr ? "CN=test CA" : "CN=test";
  must(gnutls_x509_crt_set_version(crt.get(), 3));
  must(gnutls_x509_crt_set_dn(crt.get(), name.c_str(), nullptr));
  must(gnutls_x509_crt_set_key(crt.get(), key.get()));
  must(gnutls_x509_crt_set_serial(crt.get(), &++serial, 1));
  must(gnutls_x509_crt_set_activation_time(crt.get(), std::time(nullptr) - 3600));
  must(gnutls_x509_crt_set_expiration_time(crt.get(), std::time(nullptr) + 3600));
  must(gnutls_x509_crt_set_basic_constraints(crt.get(), issuer == nullptr ? 1 : 0, -1));
  const Crt ca = new_crt();
  const Key ca_key = new_key();
  if (issuer != nullptr) {
    const in_addr loopback{htonl(INADDR_LOOPBACK)};
    must(gnutls_x509_crt_set_subject_alt_name(crt.get(), GNUTLS_SAN_IPADDRESS, &loopback,
                                              sizeof loopback, GNUTLS_FSAN_SET));
    must(gnutls_x509_crt_set_key_purpose_oid(crt.get(), GNUTLS_KP_TLS_WWW_SERVER, 0));
    must(gnutls_x509_crt_set_key_purpose_oid(crt.get(), GNUTLS_KP_TLS_WWW_CLIENT, 0));
    const gnutls_datum_t its_crt = datum(issuer->certificate);
    const gnutls_datum_t its_key = datum(issuer->key);
    must(gnutls_x509_crt_import(ca.get(), &its_crt, GNUTLS_X509_FMT_PEM));
    must(gnutls_x509_privkey_import(ca_key.get(), &its_key, GNUTLS_X509_FMT_PEM));
  }
  const bool own = issuer == nullptr;
  must(gnutls_x509_crt_sign2(crt.get(), own ? crt.get() : ca.get(), own ? key.get() : ca_key.get(),
                             GNUTLS_DIG_SHA256, 0));
  gnutls_datum_t crt_pem{};
  gnutls_datum_t key_pem{};
  must(gnutls_x509_crt_export2(crt.get(), GNUTLS_X509_FMT_PEM, &crt_pem));
  must(gnutls_x509_privkey_export2(key.get(), GNUTLS_X509_FMT_PEM, &key_pem));
  return {taken(crt_pem), taken(key_pem)};
}

}  // namespace

Certified make_ca() {
  return make(nullptr);
}
Certified make_certificate(const Certified& ca) {
  return make(&ca);
}

}  // namespace clusterd::test
