// Finds the certificates that clusterd depends on, and that expire soon.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/cluster/calendar.h"

namespace clusterd::host {

struct CertificateSources {
  bool migration = false;                     // libvirt and QEMU use TLS
  std::vector<std::string> authority_files;   // PEM files with trusted authorities
  std::map<std::string, std::string> chains;  // PEM text that is in use, by a name for the alarm
  std::map<std::string, std::string> authorities;  // the same for trusted authorities
  std::string etc = "/etc";
  std::string run = "/run";
};

// Returns the certificates of `sources`, and those of the quorum device, that cannot be read, or
// that expire within 90 days of the real time `now` and are in the last quarter of their life. The
// second condition spares short-lived certificates that are renewed automatically. A chain expires
// with its first certificate, and a list of authorities with its last root or its last
// intermediate, whichever is earlier. Files that do not exist are skipped, because `doctor` reports
// them. Blocks on files, and up to 10 s on certutil.
[[nodiscard]] ExpiringCertificates expiring_certificates(const CertificateSources& sources,
                                                         ClusterTime now);

}  // namespace clusterd::host
