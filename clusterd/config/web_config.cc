#include "clusterd/config/web_config.h"

#include <fmt/core.h>
#include <gnutls/gnutls.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <new>
#include <tuple>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/config/yaml_value.h"

namespace clusterd::config {
namespace {

constexpr std::size_t kMaxWebConfigBytes = 256 * 1024;
constexpr std::size_t kMaxPemBytes = 1024 * 1024;  // a system's full CA bundle has 220 kB
constexpr std::size_t kMaxPemFileName = 200;
constexpr int kMaxBcryptCost = 14;  // about one second of CPU time for each login

gnutls_datum_t datum(std::string& text) {
  return {reinterpret_cast<unsigned char*>(text.data()), static_cast<unsigned>(text.size())};
}

class Credentials {
 public:
  Credentials() {
    if (gnutls_certificate_allocate_credentials(&credentials_) < 0) throw std::bad_alloc();
  }
  ~Credentials() { gnutls_certificate_free_credentials(credentials_); }
  Credentials(const Credentials&) = delete;
  Credentials& operator=(const Credentials&) = delete;
  [[nodiscard]] gnutls_certificate_credentials_t get() const { return credentials_; }

 private:
  gnutls_certificate_credentials_t credentials_ = nullptr;
};

// Applies PostgreSQL's rule, which suits Debian's group ssl-cert: a key that root owns may be
// readable by its group. Returns false for a missing file, which the caller reports when reading
// it.
bool has_unsafe_permissions(const std::string& file) {
  struct stat info {};
  if (::stat(file.c_str(), &info) != 0) return false;
  const unsigned allowed = info.st_uid == 0 ? 0640 : 0600;
  return (info.st_mode & 0777 & ~allowed) != 0;
}

// Returns why the text is not an acceptable bcrypt hash ("$2y$10$" and 53 characters), or nullopt.
std::optional<std::string> check_password_hash(const std::string& hash) {
  static constexpr std::array<std::string_view, 3> kKinds = {"$2a$", "$2b$", "$2y$"};
  const auto is_digit = [](char c) { return c >= '0' && c <= '9'; };
  const bool bcrypt = hash.size() == 60 &&
                      std::any_of(kKinds.begin(), kKinds.end(),
                                  [&](auto kind) { return hash.starts_with(kind); }) &&
                      is_digit(hash[4]) && is_digit(hash[5]) && hash[6] == '$' &&
                      is_plain_text(hash.substr(7), "./");
  if (!bcrypt) return "invalid bcrypt hash. Create one with `htpasswd -nBC 10 NAME`";
  const int cost = (hash[4] - '0') * 10 + hash[5] - '0';
  if (cost >= 4 && cost <= kMaxBcryptCost) return std::nullopt;
  return fmt::format("bcrypt cost {} is out of range: expected 4 to {}", cost, kMaxBcryptCost);
}

class WebConfigFile {
 public:
  WebConfigFile(const std::string& file, ConfigErrors& errors)
      : folder_(std::filesystem::path(file).parent_path()), errors_(errors) {}

  void read(const YamlValue& root) {
    root.keys(
        {{"tls_server_config", [&](const YamlValue& v) { read_tls(v); }},
         {"basic_auth_users", [&](const YamlValue& v) { read_users(v); }},
         // Accepted for compatibility and ignored: the server supports only HTTP/1.1.
         {"http_server_config.http2", [](const YamlValue& v) { std::ignore = v.boolean(); }}});
  }

  WebAccess access;

 private:
  // Returns the content of the file that the value names, or an empty string after an error.
  std::string read_pem(const YamlValue& value, bool secret = false) {
    const auto name = value.text(schema::formats::text(kMaxPemFileName));
    if (!name) return {};
    const std::string file = (folder_ / *name).string();
    if (secret && has_unsafe_permissions(file)) {
      value.error("other users can read or change this key. Run: chmod 600 " + file);
    }
    ConfigErrors problems;
    const auto text = read_text_file(file, kMaxPemBytes, problems);
    for (const ConfigError& problem : problems) value.error(file + ": " + problem.message);
    if (text && text->empty()) value.error(file + ": the file is empty");
    return text.value_or("");
  }

  void read_tls(const YamlValue& value) {
    WebTls& tls = access.tls;
    const std::size_t before = errors_.size();
    bool verifies_clients = false;
    const auto version = [](TlsVersion& into) {
      return [&into](const YamlValue& v) {
        if (const auto index = v.one_of({"TLS12", "TLS13"})) into = static_cast<TlsVersion>(*index);
      };
    };
    const auto client_type = [&](const YamlValue& v) {
      verifies_clients = v.one_of({"NoClientCert", "RequireAndVerifyClientCert"}) == 1U;
    };
    const bool is_map =
        value.keys({{"cert_file", [&](const YamlValue& v) { tls.certificates = read_pem(v); }},
                    {"key_file", [&](const YamlValue& v) { tls.key = read_pem(v, true); }},
                    {"client_ca_file", [&](const YamlValue& v) { tls.client_ca = read_pem(v); }},
                    {"client_auth_type", client_type},
                    {"min_version", version(tls.min_version)},
                    {"max_version", version(tls.max_version)}});
    if (!is_map) return;
    for (const char* key : {"cert_file", "key_file"}) {
      if (!value.has(key)) value.error(fmt::format("missing required key \"{}\"", key));
    }
    if (value.has("client_ca_file") != verifies_clients) {
      value.error(
          "client_ca_file and client_auth_type: RequireAndVerifyClientCert must be set together");
    }
    if (tls.max_version < tls.min_version) value.error("max_version is older than min_version");
    if (errors_.size() == before) check_pem(value);
  }

  void check_pem(const YamlValue& value) {
    WebTls& tls = access.tls;
    const Credentials credentials;
    const gnutls_datum_t certificates = datum(tls.certificates);
    const gnutls_datum_t key = datum(tls.key);
    const int paired = gnutls_certificate_set_x509_key_mem(credentials.get(), &certificates, &key,
                                                           GNUTLS_X509_FMT_PEM);
    if (paired < 0) {
      value.error(
          fmt::format("cert_file and key_file are not a valid pair: {}", gnutls_strerror(paired)));
    }
    if (tls.client_ca.empty()) return;
    const gnutls_datum_t trusted = datum(tls.client_ca);
    if (gnutls_certificate_set_x509_trust_mem(credentials.get(), &trusted, GNUTLS_X509_FMT_PEM) <=
        0) {
      value.error("client_ca_file contains no certificate");
    }
  }

  void read_users(const YamlValue& value) {
    const bool is_map = value.entries([&](const std::string& name, const YamlValue& hash) {
      const auto text = hash.text(schema::formats::text(limits::kText));
      if (!text) return;
      // The value can be the password itself, so no message may repeat it.
      if (const auto problem = check_password_hash(*text)) hash.error(*problem);
      access.users[name] = *text;
    });
    if (is_map && access.users.empty()) value.error("expected at least one user");
  }

  const std::filesystem::path folder_;
  ConfigErrors& errors_;
};

}  // namespace

WebAccess load_web_config(const std::string& file, ConfigErrors& errors) {
  Places places;
  const auto text = read_text_file(file, kMaxWebConfigBytes, errors);
  const auto root = text ? YamlValue::root(file, *text, errors, places) : std::nullopt;
  if (!root) return {};
  WebConfigFile content(file, errors);
  // As with the exporters, an empty file enables no protection.
  content.read(*root);
  return std::move(content.access);
}

std::string load_token(const YamlValue& value) {
  constexpr std::size_t kMinToken = 32;
  constexpr std::size_t kMaxTokenFile = 1024;
  const auto file = value.text(schema::formats::text(limits::kDetail));
  if (!file) return {};
  struct stat info {};
  if (::stat(file->c_str(), &info) == 0 &&
      ((info.st_mode & 077) != 0 || (info.st_uid != 0 && info.st_uid != ::geteuid()))) {
    value.error(fmt::format(
        "other users can read or change this token. Run: chown root {0}; chmod 600 {0}", *file));
  }
  ConfigErrors problems;
  const auto text = read_text_file(*file, kMaxTokenFile, problems);
  for (const ConfigError& problem : problems) value.error(*file + ": " + problem.message);
  std::string token = trimmed(text.value_or(""));
  if (text && (token.size() < kMinToken || !is_plain_text(token, "-._~+/="))) {
    value.error(
        fmt::format("{}: expected a token of at least {} letters, digits and \"-._~+/=\". "
                    "Create one with `openssl rand -hex 32`",
                    *file, kMinToken));
  }
  return token;
}

}  // namespace clusterd::config
