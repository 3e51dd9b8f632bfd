#include "clusterd/adapters/host/certificates.h"

#include <gnutls/x509.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <system_error>

#include "clusterd/adapters/host/libvirt_port.h"
#include "clusterd/adapters/host/migration_check.h"
#include "clusterd/os/settings_file.h"
#include "clusterd/os/tool.h"

namespace clusterd::host {
namespace {

struct Validity {
  ClusterTime from;
  ClusterTime until;
  bool self_signed = false;
};

// Returns the validity of each certificate in PEM text, or nothing if the text is invalid.
std::vector<Validity> validities_of(std::string pem) {
  const gnutls_datum_t data{reinterpret_cast<unsigned char*>(pem.data()),
                            static_cast<unsigned>(pem.size())};
  gnutls_x509_crt_t* list = nullptr;
  unsigned count = 0;
  if (gnutls_x509_crt_list_import2(&list, &count, &data, GNUTLS_X509_FMT_PEM, 0) < 0) return {};
  std::vector<Validity> validities;
  for (unsigned i = 0; i < count; ++i) {
    validities.push_back({{std::int64_t{gnutls_x509_crt_get_activation_time(list[i])} * 1000},
                          {std::int64_t{gnutls_x509_crt_get_expiration_time(list[i])} * 1000},
                          gnutls_x509_crt_check_issuer(list[i], list[i]) != 0});
    gnutls_x509_crt_deinit(list[i]);
  }
  gnutls_free(list);
  return validities;
}

// A later authority replaces an earlier one, but a root does not replace an intermediate.
std::vector<Validity> without_replaced_authorities(const std::vector<Validity>& all) {
  std::vector<Validity> current;
  for (const Validity& one : all) {
    const auto replaces = [&](const Validity& other) {
      return other.self_signed == one.self_signed && other.until > one.until;
    };
    if (std::ranges::none_of(all, replaces)) current.push_back(one);
  }
  return current;
}

enum class PemContent { chain, authorities };

struct ExpiryScan {
  ClusterTime now;
  ExpiringCertificates expiring = {};

  void add_text(const std::string& name, const std::string& pem, PemContent content) {
    constexpr Duration kMaxWarning = std::chrono::days(90);
    std::vector<Validity> all = validities_of(pem);
    if (all.empty()) return void(expiring.emplace(name, std::nullopt));
    if (content == PemContent::authorities) all = without_replaced_authorities(all);
    const Validity decisive = std::ranges::min(all, {}, &Validity::until);
    const Duration warning = std::min(kMaxWarning, (decisive.until - decisive.from) / 4);
    if (decisive.until - now <= warning) expiring.emplace(name, decisive.until);
  }

  void add_file(const std::string& path, PemContent content) {
    std::error_code error;
    if (!std::filesystem::exists(path, error) && !error) return;
    std::ostringstream text;
    if (std::filesystem::is_regular_file(path, error)) text << std::ifstream(path).rdbuf();
    add_text(path, text.str(), content);
  }

  // The default paths and their keys are those of the comments in libvirtd.conf.
  void add_migration(const std::string& etc, const std::string& run) {
    const char* listener = has_modular_libvirt(run) ? "virtproxyd" : "libvirtd";
    auto keys = read_keys(etc + "/libvirt/" + listener + ".conf");
    const auto path = [&](const char* key, const char* standard) {
      return keys[key].empty() ? etc + standard : keys[key];
    };
    add_file(path("ca_file", "/pki/CA/cacert.pem"), PemContent::authorities);
    add_file(path("cert_file", "/pki/libvirt/servercert.pem"), PemContent::chain);
    add_file(etc + "/pki/libvirt/clientcert.pem", PemContent::chain);
    const std::string qemu = qemu_certificate_folder(etc);
    add_file(qemu + "/ca-cert.pem", PemContent::authorities);
    add_file(qemu + "/server-cert.pem", PemContent::chain);
    add_file(qemu + "/client-cert.pem", PemContent::chain);
  }

  // The nicknames are those that corosync-qdevice-net-certutil gives.
  void add_quorum_device(const std::string& etc) {
    const std::string database = etc + "/corosync/qdevice/net/nssdb";
    std::error_code error;
    if (!std::filesystem::exists(database + "/cert9.db", error) && !error) return;
    for (const std::string nickname : {"QNet CA", "Cluster Cert"}) {
      const auto listed = run_tool({"certutil", "-L", "-a", "-d", database, "-n", nickname},
                                   Duration(5000), ToolStderr::discarded);
      add_text(database + " (" + nickname + ")", listed ? listed.value().output : "",
               PemContent::authorities);
    }
  }
};

}  // namespace

ExpiringCertificates expiring_certificates(const CertificateSources& sources, ClusterTime now) {
  ExpiryScan scan{now};
  if (sources.migration) scan.add_migration(sources.etc, sources.run);
  scan.add_quorum_device(sources.etc);
  for (const auto& path : sources.authority_files) scan.add_file(path, PemContent::authorities);
  for (const auto& [name, pem] : sources.chains) scan.add_text(name, pem, PemContent::chain);
  for (const auto& [name, pem] : sources.authorities) {
    scan.add_text(name, pem, PemContent::authorities);
  }
  return scan.expiring;
}

}  // namespace clusterd::host
