#include "resource-agents/libvirt/connection/secrets.h"

#include <fmt/core.h>
#include <gnutls/gnutls.h>
#include <unistd.h>

#include <array>
#include <cstring>
#include <fstream>
#include <memory>
#include <vector>

namespace clusterd::libvirt {
namespace {

constexpr const char* kSystemTokenFile = "/run/libvirt/common/system.token";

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

std::string secret_uuid(virSecretPtr secret) {
  std::array<char, VIR_UUID_STRING_BUFLEN> uuid{};
  virSecretGetUUIDString(secret, uuid.data());
  return uuid.data();
}

Result<std::optional<std::string>> secret_value(virSecretPtr secret) {
  std::size_t size = 0;
  unsigned char* value = virSecretGetValue(secret, &size, 0);
  if (value == nullptr) {
    if (last_error_code() == VIR_ERR_NO_SECRET) return std::optional<std::string>();
    return last_error("cannot read the value");
  }
  Result<std::string> text = base64_of(value, size);
  ::explicit_bzero(value, size);
  std::free(value);  // NOLINT: libvirt allocates with malloc
  if (!text) return text.error();
  return std::optional(std::move(text).value());
}

// The call replaces the whole identity, and libvirt's polkit driver needs the user and the process.
Status present_system_token(virConnectPtr connection) {
  std::string token;
  if (!(std::ifstream(kSystemTokenFile) >> token)) {
    return Error{fmt::format("a private secret needs {}, which is unreadable", kSystemTokenFile)};
  }
  virTypedParameter identity[] = {
      {"system.token", VIR_TYPED_PARAM_STRING, {.s = token.data()}},
      {VIR_CONNECT_IDENTITY_UNIX_USER_ID, VIR_TYPED_PARAM_ULLONG, {.ul = ::geteuid()}},
      {VIR_CONNECT_IDENTITY_PROCESS_ID, VIR_TYPED_PARAM_LLONG, {.l = ::getpid()}},
      {VIR_CONNECT_IDENTITY_PROCESS_TIME, VIR_TYPED_PARAM_ULLONG, {.ul = 0}}};
  const auto count = static_cast<int>(std::size(identity));
  const int set = virConnectSetIdentity(connection, identity, count, 0);
  ::explicit_bzero(token.data(), token.size());
  return set == 0 ? ok_status() : last_error("libvirt rejects the identity for private secrets");
}

}  // namespace

// The connection is new, so that no other call has this identity, and because a modular daemon
// passes an identity on to virtsecretd only with the first call that concerns a secret.
Result<std::optional<std::string>> read_private_secret(virSecretPtr secret) {
  const Text uri(virConnectGetURI(virSecretGetConnect(secret)));
  if (!uri) return last_error("cannot read the URI of libvirt");
  CallCounter uncounted;
  const auto opened = open_connection(uri.get(), uncounted);
  if (!opened) return opened.error();
  if (const Status set = present_system_token(opened.value().get()); !set) return set.error();
  const std::unique_ptr<virSecret, FreeSecret> readable(
      virSecretLookupByUUIDString(opened.value().get(), secret_uuid(secret).c_str()));
  if (!readable) return last_error("cannot find the secret again");
  return secret_value(readable.get());
}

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
  session.count("virSecretGetValue");
  auto value = secret_value(secret.get());
  if (!value && last_error_code() == VIR_ERR_INVALID_SECRET) {
    // The secret is private. It has no such file if it is ephemeral or encrypted.
    const std::string file = fmt::format("{}/{}.base64", directory, secret_uuid(secret.get()));
    if (std::string key; std::ifstream(file) >> key) return key;
    value = read_private_secret(secret.get());
  }
  if (!value) return value.error().in("secret " + uuid + usage);
  if (!value.value()) return Error{"the secret " + uuid + usage + " has no value"};
  return *std::move(value).value();
}

Result<std::string> encode_secret(const std::string& value) {
  std::vector<unsigned char> bytes(value.begin(), value.end());
  return base64_of(bytes.data(), bytes.size());
}

Status with_temporary_secret(Session& session, const std::string& uuid, const std::string& value,
                             const std::function<Status()>& use) {
  const std::string xml =
      fmt::format("<secret ephemeral='yes' private='yes'><uuid>{}</uuid></secret>", uuid);
  const std::unique_ptr<virSecret, FreeSecret> secret(session.call("virSecretDefineXML", [&] {
    return virSecretDefineXML(session.connection(), xml.c_str(), 0);
  }));
  if (!secret) return last_error("cannot define a temporary secret");
  const std::vector<unsigned char> bytes(value.begin(), value.end());
  const int set = session.call("virSecretSetValue", [&] {
    return virSecretSetValue(secret.get(), bytes.data(), bytes.size(), 0);
  });
  Status used = set == 0 ? use() : last_error("cannot set a temporary secret");
  const int removed =
      session.call("virSecretUndefine", [&] { return virSecretUndefine(secret.get()); });
  if (removed == 0 || !used) return used;
  return last_error("cannot remove the secret " + uuid);
}

}  // namespace clusterd::libvirt
