#include "resource-agents/libvirt/secrets.h"

#include <fmt/core.h>
#include <gnutls/gnutls.h>

#include <array>
#include <cstring>
#include <fstream>
#include <memory>

namespace clusterd::libvirt {
namespace {

struct FreeSecret {
  void operator()(virSecretPtr secret) const { virSecretFree(secret); }
};

Result<std::string> base64_of(unsigned char* bytes, std::size_t size) {
  const gnutls_datum_t input{bytes, static_cast<unsigned>(size)};
  gnutls_datum_t output{};
  if (gnutls_base64_encode2(&input, &output) < 0) return Error{"cannot encode the secret"};
  std::string text(output.data, output.data + output.size);
  ::explicit_bzero(output.data, output.size);
  gnutls_free(output.data);
  return text;
}

}  // namespace

Result<std::string> read_secret(Session& session, const std::string& uuid, virSecretUsageType type,
                                const std::string& usage, const std::string& directory) {
  Connection spare;
  const std::unique_ptr<virSecret, FreeSecret> secret(session.call("virSecretLookup", [&] {
    return look_up_with_retry(session.connection(), spare, [&](virConnectPtr in) {
      return uuid.empty() ? virSecretLookupByUsage(in, type, usage.c_str())
                          : virSecretLookupByUUIDString(in, uuid.c_str());
    });
  }));
  if (!secret) return last_error("cannot find the secret " + uuid + usage);
  std::size_t size = 0;
  session.count("virSecretGetValue");
  if (unsigned char* value = virSecretGetValue(secret.get(), &size, 0)) {
    Result<std::string> key = base64_of(value, size);
    ::explicit_bzero(value, size);
    std::free(value);  // NOLINT: libvirt allocates with malloc
    return key;
  }
  // libvirt does not return a private secret, even to root.
  const Error refused = last_error("cannot read the secret " + uuid + usage);
  std::array<char, VIR_UUID_STRING_BUFLEN> name{};
  virSecretGetUUIDString(secret.get(), name.data());
  std::string key;
  if (std::ifstream(fmt::format("{}/{}.base64", directory, name.data())) >> key) return key;
  return refused;
}

}  // namespace clusterd::libvirt
