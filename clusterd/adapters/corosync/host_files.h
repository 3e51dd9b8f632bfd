// The files that define the satellites (R42), and Corosync's key files. These functions do not need
// a running Corosync. They read from the disk, so the main loop must not call them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/adapters/corosync/corosync_conf.h"
#include "clusterd/base/result.h"
#include "clusterd/model/cluster/satellite.h"

namespace clusterd::corosync {

// A host is a satellite if it has this file, which contains its node id.
inline constexpr const char* kSatelliteIdFile = "/etc/clusterd/satellite-id";
inline constexpr std::uint16_t kDefaultSatellitePort = 5402;

// Returns this host's node id if it is a satellite, and nullopt on a voter. Fails if the file is
// unreadable or contains no node id.
[[nodiscard]] Result<std::optional<NodeId>> read_satellite_id();

struct SatelliteSection {
  std::uint16_t port = kDefaultSatellitePort;  // TCP on the voters, and UDP on the satellites
  SatelliteList satellites;

  friend bool operator==(const SatelliteSection&, const SatelliteSection&) = default;
};

// Returns the section `satellites`, which may be absent. Fails, and names the entry, if the port,
// an id, a name or an address is invalid or used twice.
[[nodiscard]] Result<SatelliteSection> satellite_section(const CorosyncConf& conf);
// Returns this host's corosync.conf, which is empty if the file is missing. Fails if it cannot be
// read.
[[nodiscard]] Result<CorosyncConf> read_corosync_conf();
// The same without parsing it.
[[nodiscard]] Result<std::string> read_corosync_conf_text();
// Does both.
[[nodiscard]] Result<SatelliteSection> read_satellite_section();

// Returns the error for a satellite that the section does not list.
[[nodiscard]] Error unlisted_satellite(NodeId self);

// Returns the content of /etc/corosync/authkey. Fails if it is unreadable, missing or empty.
[[nodiscard]] Result<std::string> read_authkey();
// Returns the next and the previous key, as far as they exist. `cluster replace-key` creates the
// first on all hosts before any host switches its key, and removes both after all have.
[[nodiscard]] Result<std::vector<std::string>> read_alternative_keys();
// Returns the results of both functions, with the current key first.
[[nodiscard]] Result<std::vector<std::string>> read_accepted_keys();

}  // namespace clusterd::corosync
