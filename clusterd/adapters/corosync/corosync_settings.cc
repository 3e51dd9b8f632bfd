#include "clusterd/adapters/corosync/corosync_settings.h"

#include <corosync/cmap.h>
#include <corosync/votequorum.h>

#include <algorithm>
#include <map>
#include <string_view>

#include "clusterd/adapters/corosync/cmap_nodelist.h"
#include "clusterd/adapters/corosync/trusted_connect.h"
#include "clusterd/base/text.h"
#include "clusterd/model/cluster/watchdog_timing.h"
#include "clusterd/notices/host.h"
#include "clusterd/notices/render.h"

namespace clusterd::corosync {
namespace {

Status read_quorum(CorosyncSettings& settings) {
  votequorum_handle_t quorum{};
  cs_error_t rc =
      connect_if_trusted("votequorum", [&] { return votequorum_initialize(&quorum, nullptr); });
  if (rc != CS_OK) return corosync_error("libvotequorum: cannot connect", rc);
  votequorum_info info{};
  rc = votequorum_getinfo(quorum, settings.self.value, &info);
  votequorum_finalize(quorum);
  if (rc != CS_OK) return corosync_error("libvotequorum: cannot read this node's flags", rc);
  settings.two_node = (info.flags & VOTEQUORUM_INFO_TWONODE) != 0;
  settings.wait_for_all = (info.flags & VOTEQUORUM_INFO_WAIT_FOR_ALL) != 0;
  settings.last_man_standing = (info.flags & VOTEQUORUM_INFO_LAST_MAN_STANDING) != 0;
  settings.auto_tie_breaker = (info.flags & VOTEQUORUM_INFO_AUTO_TIE_BREAKER) != 0;
  if (!settings.qdevice) return ok_status();
  settings.qdevice->votes = info.qdevice_votes;
  settings.qdevice->runs = (info.flags & VOTEQUORUM_INFO_QDEVICE_REGISTERED) != 0;
  settings.qdevice->alive = (info.flags & VOTEQUORUM_INFO_QDEVICE_ALIVE) != 0;
  settings.qdevice->votes_here = (info.flags & VOTEQUORUM_INFO_QDEVICE_CAST_VOTE) != 0;
  return ok_status();
}

std::optional<QdeviceSettings> read_qdevice(cmap_handle_t cmap) {
  if (string_at(cmap, "quorum.device.model").empty()) return std::nullopt;
  QdeviceSettings qdevice;
  const std::string algorithm = string_at(cmap, "quorum.device.net.algorithm");
  if (!algorithm.empty()) qdevice.algorithm = algorithm;
  const auto usual = static_cast<std::uint32_t>(qdevice.timeout.count());
  qdevice.timeout = Duration(number_at(cmap, "quorum.device.timeout", usual));
  return qdevice;
}

using Findings = std::vector<SettingFinding>;

void evaluate_qdevice(const CorosyncSettings& settings, const QdeviceSettings& qdevice,
                      Findings& findings) {
  const auto weak = [&](Notice notice) {
    findings.push_back({SettingRating::weak, std::move(notice)});
  };
  if (!qdevice.runs) {
    weak(notice::qdevice_not_running());
  } else if (!qdevice.alive || !qdevice.connected.value_or(true)) {
    weak(notice::qdevice_not_responding());
  } else if (!qdevice.votes_here) {
    weak(notice::qdevice_not_voting());
  } else {
    findings.push_back({SettingRating::good, notice::qdevice_voting()});
  }
  if (qdevice.algorithm == "ffsplit" && settings.nodes % 2 != 0) {
    weak(notice::qdevice_ffsplit_odd_nodes(settings.nodes));
  } else if (qdevice.algorithm == "ffsplit" && qdevice.votes != 1) {
    weak(notice::qdevice_ffsplit_votes(qdevice.votes));
  } else if (qdevice.algorithm == "lms" && qdevice.votes + 1 != settings.nodes) {
    weak(notice::qdevice_lms_votes(settings.nodes, qdevice.votes));
  }
  if (qdevice.algorithm == "lms" && !settings.wait_for_all) {
    weak(notice::qdevice_lms_without_wait_for_all());
  }
  const Duration removal = settings.token + settings.consensus;
  if (const Duration detection = qdevice_detection_time(qdevice.timeout); detection > removal) {
    weak(notice::qdevice_timeout_too_long(detection, removal.count() * 5 / 6));
  }
}

void evaluate_quorum(const CorosyncSettings& settings, Findings& findings) {
  using enum SettingRating;
  if (settings.last_man_standing) {
    findings.push_back({rejected, notice::corosync_unsafe_option("last_man_standing")});
  }
  if (settings.auto_tie_breaker) {
    findings.push_back({rejected, notice::corosync_unsafe_option("auto_tie_breaker")});
  }
  if (settings.two_node && settings.nodes != 2) {
    findings.push_back({rejected, notice::corosync_two_node_mismatch(settings.nodes)});
  }
  if (settings.qdevice) {
    evaluate_qdevice(settings, *settings.qdevice, findings);
  } else if (settings.nodes == 2 && !settings.two_node) {
    findings.push_back({weak, notice::corosync_two_node_missing()});
  } else if (settings.nodes > 2 && settings.nodes % 2 == 0) {
    findings.push_back({weak, notice::corosync_even_nodes(settings.nodes)});
  } else {
    findings.push_back({good, notice::corosync_quorum_ok()});
  }
  if (settings.two_node && !settings.wait_for_all) {
    findings.push_back({weak, notice::corosync_two_node_without_wait_for_all()});
  }
}

SettingFinding evaluate_links(const CorosyncSettings& settings) {
  using enum SettingRating;
  if (settings.transport != "knet") return {weak, notice::corosync_not_knet(settings.transport)};
  if (settings.links < 2) return {weak, notice::corosync_single_link()};
  return {good, notice::corosync_links_ok(settings.links)};
}

SettingFinding evaluate_authentication(const CorosyncSettings& settings) {
  if (settings.authenticated) return {SettingRating::good, notice::corosync_authenticated()};
  return {SettingRating::insecure, notice::corosync_not_authenticated()};
}

SettingFinding evaluate_timeouts(const CorosyncSettings& settings) {
  using enum SettingRating;
  const Duration removal = settings.token + settings.consensus;
  const Notice times = notice::corosync_detection_time(removal, settings.token, settings.consensus);
  if (settings.token < Duration(1000)) return {weak, notice::corosync_token_too_short(times)};
  // No node could arm a watchdog with the default lease.
  if (shortest_lease(removal) > WatchdogSettings{}.lease)
    return {weak, notice::corosync_token_too_long(times)};
  return {good, times};
}

}  // namespace

Result<CorosyncSettings> read_corosync_settings() {
  const Cmap cmap;
  if (cmap.code() != CS_OK) {
    return corosync_error("libcmap: cannot connect to Corosync", cmap.code());
  }
  const auto list = read_nodelist(cmap.get());
  if (!list) return list.error();
  CorosyncSettings settings;
  settings.self = list.value().self;
  settings.nodes = list.value().nodes.size();
  settings.links = SIZE_MAX;
  for (const auto& [id, node] : list.value().nodes) {
    settings.links = std::min(settings.links, node.addresses.size());
  }
  const auto text = [&](const char* key) { return string_at(cmap.get(), key); };
  const auto span = [&](const char* key) { return Duration(number_at(cmap.get(), key, 0)); };
  if (const std::string transport = text("totem.transport"); !transport.empty()) {
    settings.transport = transport;
  }
  settings.authenticated = is_authenticated(cmap.get());
  settings.key_file = text("totem.keyfile");
  settings.token = span("runtime.config.totem.token");
  settings.consensus = span("runtime.config.totem.consensus");
  settings.ring_change = longest_ring_change(cmap.get());
  settings.qdevice = read_qdevice(cmap.get());
  if (const Status read = read_quorum(settings); !read) return read.error();
  return settings;
}

std::vector<SettingFinding> evaluate_corosync(const CorosyncSettings& settings) {
  Findings findings;
  evaluate_quorum(settings, findings);
  findings.push_back(evaluate_links(settings));
  findings.push_back(evaluate_authentication(settings));
  findings.push_back(evaluate_timeouts(settings));
  return findings;
}

Status check_corosync() {
  const auto settings = read_corosync_settings();
  if (!settings) return settings.error();
  std::string rejected;
  for (const SettingFinding& finding : evaluate_corosync(settings.value())) {
    if (finding.rating != SettingRating::rejected) continue;
    add_to_list(rejected, render(finding.notice), "; ");
  }
  if (!rejected.empty()) return Error{"corosync.conf: " + rejected};
  return ok_status();
}

}  // namespace clusterd::corosync
