#include "clusterd/ctl/setup/setup_satellites.h"

#include "clusterd/ctl/setup/setup_keys.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/satellites.h"
#include "clusterd/notices/setup.h"

namespace clusterd::ctl::setup {
namespace {

constexpr std::size_t kVotersForSatellites = 3;

}  // namespace

std::vector<Notice> satellite_obstacles(const Target& host, const CorosyncConf& conf,
                                        const StatusReport& status) {
  std::vector<Notice> causes;
  if (conf.voters().size() < kVotersForSatellites || conf.has_qdevice()) {
    causes.push_back(notice::satellite_needs_voters());
  }
  if (status.feature_level < kSatelliteLevel) {
    causes.push_back(notice::setup_satellite_level(status.feature_level, kSatelliteLevel));
  }
  if (!status.disaster_recovery.plans.empty()) {
    causes.push_back(notice::satellite_with_recovery_plans());
  }
  if (!conf.node(host.node.name) && conf.all_nodes().size() >= limits::kNodes) {
    causes.push_back(notice::satellite_limit_reached(limits::kNodes));
  }
  if (!uses_authkey(conf)) causes.push_back(notice::setup_satellite_needs_authkey());
  if (!host.features.contains("beacon")) causes.push_back(notice::setup_beacon_missing());
  for (Notice& cause : causes) cause = notice::satellite_not_added(host.node.name, cause);
  return causes;
}

bool lacks_voters_for_satellites(const CorosyncConf& conf) {
  return !conf.satellites().empty() && conf.voters().size() < kVotersForSatellites;
}

bool is_satellite_of(const Target& host, const CorosyncConf& conf) {
  const auto own = host.conf.node(host.node.name);
  const auto listed = conf.node(host.node.name);
  return host.features.contains("satellite") && own && listed &&
         listed->kind == NodeKind::satellite && own->id == listed->id &&
         own->addresses == listed->addresses &&
         host.conf.value("totem.cluster_name") == conf.value("totem.cluster_name");
}

// The Corosync key comes last. The satellite thus attaches only when it has the other keys, and a
// repetition after an interruption still finds it outdated.
void add_satellite_update(Plan& plan, const Target& host, const Target& source,
                          const std::vector<std::string>& keys, bool certificates,
                          const CorosyncConf& conf) {
  const std::string& name = host.node.name;
  if (host.conf.text() != conf.text()) {
    plan.add(notice::setup_step_write_conf(name), host, {"write_conf", host.conf_digest},
             conf.text());
  }
  const bool was_interrupted = has_next_key({host}) || has_next_authority({host});
  if (host.key_digest == source.key_digest && !was_interrupted) return;
  add_key_copy(plan, host, source, keys);
  if (certificates) plan.add(notice::setup_step_migration(name), host, {"enable_migration", name});
  add_key_copy(plan, host, source, {"etc/corosync/authkey"});
  if (was_interrupted) plan.add(notice::setup_step_discard_keys(name), host, {"discard_next_keys"});
}

}  // namespace clusterd::ctl::setup
