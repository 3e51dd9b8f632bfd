// The configuration of disaster recovery: the other sites, and the recovery plans.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/config/backup.h"
#include "clusterd/model/config/keys.h"

namespace clusterd {

inline constexpr std::uint16_t kDefaultSitePort = 7443;
inline constexpr std::size_t kMaxSites = 16;
inline constexpr std::size_t kMaxRecoveryPlans = 256;

// Another cluster. Its key in `sites` is that cluster's name.
struct Site {
  std::vector<std::string> addresses;      // of its nodes; see parse_site_address()
  std::optional<std::uint32_t> bandwidth;  // MiB/s towards it, from all nodes; nullopt: unlimited
  std::string journal_dir;                 // on shared storage; empty: it cannot send deltas here
  std::uint32_t journal_size = 10240;      // MiB
  // How long a recovery point of that site's VMs stays after a newer one has arrived (V8).
  Duration min_point_age{0};
  // The plans for which that site may nevertheless make a change that discards recovery points.
  std::set<std::string> allow_point_loss{};
  // All that the plans of that site may write or use here.
  std::set<std::string> allow_paths;  // prefixes of files, of devices, or of the form rbd:POOL/
  std::set<std::string> allow_bridges;
  std::set<std::string> allow_adapters;
  std::set<std::string> allow_repositories;  // for `seed_from` and `repositories`
  std::set<std::string> allow_nodes{};       // that their placement rules may name
  Retention backup_keep{};  // of the restore points that this site makes of that site's VMs
  // How the VMs of that site open RBD images here. Empty values select Ceph's defaults.
  std::string ceph_config;
  std::string ceph_user;
  std::string ceph_secret;  // the UUID of a libvirt secret
  std::string description{};

  CLUSTERD_KEYS(
      Key("addresses", s.addresses, as::text(limits::kName).items(limits::kNodes).required()),
      Key("bandwidth", s.bandwidth, as::kLimit), Key("journal_dir", s.journal_dir, as::kPath),
      Key("journal_size", s.journal_size, as::count(1, 1U << 30)),
      Key("min_point_age", s.min_point_age, as::kDelay),
      Key("allow_point_loss", s.allow_point_loss, as::kName.items(kMaxRecoveryPlans)),
      Key("allow_paths", s.allow_paths, as::text(limits::kDetail).items(64)),
      Key("allow_bridges", s.allow_bridges, as::kName.items(256)),
      Key("allow_adapters", s.allow_adapters, as::kName.items(16)),
      Key("allow_repositories", s.allow_repositories, as::kName.items(16)),
      Key("allow_nodes", s.allow_nodes, as::kName.items(limits::kNodes)),
      Key("backup_keep", s.backup_keep), Key("ceph.config", s.ceph_config, as::kPath),
      Key("ceph.user", s.ceph_user, as::kName), Key("ceph.secret", s.ceph_secret, as::kName),
      Key("description", s.description, as::kDescription));
  friend bool operator==(const Site&, const Site&) = default;
};

// Whether the hard placement rules of a plan's VMs apply at the recovery site. `relax` drops the
// rules about nodes, and makes anti-affinity a preference.
enum class StandbyRules : std::uint8_t { keep, relax };
constexpr auto yaml_values(StandbyRules) {
  return schema::values_up_to<StandbyRules::relax>("keep", "relax");
}

// Translates the placement rules of a plan's VMs from the home site to the recovery site.
struct PlanPlacement {
  StandbyRules rules = StandbyRules::keep;
  std::map<std::string, std::string> nodes{};  // a node without an entry leaves the rules
  // Maps LABEL to a label, and LABEL=VALUE to a value. Those without an entry stay the same.
  std::map<std::string, std::string> labels{};

  static constexpr schema::Format kLabelOrValue{schema::Kind::label_value, 0,
                                                limits::kLabel + 1 + limits::kName};
  CLUSTERD_KEYS(Key("rules", s.rules), Key("nodes", s.nodes, as::kName),
                Key("labels", s.labels, kLabelOrValue.text_keys()));
  friend bool operator==(const PlanPlacement&, const PlanPlacement&) = default;
};

// VMs that run at one of two sites. The home site declares the plan. The recovery site stores a
// copy with `received` set, and the standby declarations of its VMs under the same names and UUIDs.
struct RecoveryPlan {
  std::string site;  // the other site: the recovery site, or the home site if `received`
  std::set<std::string> vms;
  Duration rpo{15000};
  Duration history = std::chrono::minutes(10);  // how far back a failover can go
  // Both map from the home site to the recovery site, also in a received plan. The declarations of
  // each site's VMs already name that site's disks and bridges.
  std::map<std::string, std::string> disks;  // prefixes
  std::map<std::string, std::string> bridges;
  // By VM: a command that its guest agent runs after each change of site.
  std::map<std::string, std::vector<std::string>> after_start;
  Duration test_every{0};                            // 0: only on request
  Duration test_timeout = std::chrono::minutes(10);  // for all VMs to boot and pass their checks
  std::string seed_from;                             // a repository of the recovery site
  std::string storage_adapter;                       // empty: clusterd replicates the disks
  bool received = false;
  // If `received`: the kernels, logs and other files of its VMs that are not disks.
  std::set<std::string> files;
  PlanPlacement placement{};
  // Maps to those of the recovery site. A VM whose repository has no entry has no backups there.
  std::map<std::string, std::string> repositories{};
  std::string description{};
  // All data of the replicas is compared with the VMs' disks within this time. 0: never.
  Duration compare_every = std::chrono::hours(720);
  // The guests are paused this often, so that all VMs get a point of the same instant. 0: never.
  Duration instant_every{0};

  CLUSTERD_KEYS(Key("site", s.site, as::kName.required()), Key("vms", s.vms, as::kName.required()),
                Key("rpo", s.rpo, as::duration(Duration(1000))),
                Key("history", s.history, as::kDelay),
                Key("disks", s.disks, as::text(limits::kDetail).text_keys()),
                Key("bridges", s.bridges, as::kName),
                Key("after_start", s.after_start, as::kCommand),
                Key("test_every", s.test_every, as::duration(Duration(1000)).or_zero()),
                Key("test_timeout", s.test_timeout, as::duration(Duration(1000))),
                Key("seed_from", s.seed_from, as::kName),
                Key("storage_adapter", s.storage_adapter, as::kName), NoKey(s.received),
                NoKey(s.files), Key("placement", s.placement),
                Key("repositories", s.repositories, as::kName),
                Key("description", s.description, as::kDescription),
                Key("compare_every", s.compare_every, as::duration(Duration(1000)).or_zero()),
                Key("instant_every", s.instant_every, as::duration(Duration(5000)).or_zero()));
  friend bool operator==(const RecoveryPlan&, const RecoveryPlan&) = default;
};

struct SiteAddress {
  std::string host;  // a name or an IP address, without brackets
  std::uint16_t port = kDefaultSitePort;
};

// Parses HOST, HOST:PORT, an IPv6 address or [IPV6]:PORT. Returns nullopt for anything else.
[[nodiscard]] std::optional<SiteAddress> parse_site_address(std::string_view text);

// Returns whether a location (an absolute path, or rbd:POOL/IMAGE) begins with one of the site's
// `allow_paths`, continues without a component that is empty or starts with a dot, and is outside
// of its `journal_dir`. The test is lexical: the caller must not follow symbolic links.
[[nodiscard]] bool allows_path(const Site& site, std::string_view location);

// Returns whether the site may make no change that discards the recovery points of `plan` (V8).
[[nodiscard]] inline bool forbids_point_loss(const Site& site, const std::string& plan) {
  return site.min_point_age > Duration(0) && !site.allow_point_loss.contains(plan);
}

// Returns the location at the recovery site, by the longest matching prefix in `disks`. It is the
// same if no prefix matches.
[[nodiscard]] std::string map_location(const RecoveryPlan& plan, std::string_view location);

}  // namespace clusterd
