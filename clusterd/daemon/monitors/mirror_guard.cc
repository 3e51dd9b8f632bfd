#include "clusterd/daemon/monitors/mirror_guard.h"

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/engine/controller.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/notices/mirror_guard.h"
#include "clusterd/ports/loop.h"
#include "fencing/watchdog/boottime.h"
#include "resource-agents/drbd/guest_rules.h"
#include "resource-agents/drbd/port_filter.h"
#include "resource-agents/libvirt/inventory/guest_interface.h"
#include "resource-agents/libvirt/inventory/qemu_process.h"
#include "resource-agents/probes/guest_link.h"
#include "resource-agents/probes/neighbors.h"

namespace clusterd::node_daemon {
namespace {

// The networks of the mirrors to which this node is attached, by the name of the mirror.
using MirrorLinks = std::multimap<std::string, probes::DirectLink>;

MirrorGuard::Ends declared_ends(const Configuration& config) {
  MirrorGuard::Ends ends;
  for (const auto& [name, mirror] : config.mirrors) {
    for (const std::string& node : mirror.nodes) {
      const auto address = IpAddress::parse(mirror_address(config, mirror, node));
      if (address) ends[name].emplace(*address, mirror.port);
    }
  }
  return ends;
}

Result<MirrorLinks> find_mirror_links(const MirrorGuard::Ends& ends) {
  MirrorLinks links;
  for (const auto& [mirror, both] : ends) {
    for (const auto& [address, port] : both) {
      const auto link = probes::find_direct_link(address);
      if (!link) return link.error();
      if (const auto& found = link.value()) links.emplace(mirror, *found);
    }
  }
  return links;
}

// An address is reserved only if its network is on a bridge. That of a direct cable may be in
// legitimate use on a network of the guests.
std::string rules_for(const MirrorGuard::Ends& ends, const MirrorLinks& links) {
  MirrorGuard::Ends::mapped_type all;
  for (const auto& [mirror, both] : ends) all.insert(both.begin(), both.end());
  std::set<IpAddress> reserved;
  for (const auto& [mirror, link] : links) {
    if (!link.is_bridged) continue;
    for (const auto& [address, port] : ends.at(mirror)) reserved.insert(address);
  }
  return drbd::guest_rules(all, reserved);
}

Result<std::optional<Notice>> find_unfiltered_guest(const MirrorLinks& links) {
  if (links.empty()) return std::optional<Notice>();
  const auto domains = libvirt::recorded_domains();
  if (!domains) return domains.error();
  for (const libvirt::RecordedDomain& domain : domains.value()) {
    for (const libvirt::GuestInterface& interface : domain.interfaces) {
      const bool is_tap = interface.device.starts_with(drbd::kFilteredTaps);
      for (const auto& [mirror, link] : links) {
        if (!link.has(interface) || (is_tap && link.is_bridged)) continue;
        return std::optional(notice::alarm_mirror_exposed(
            mirror, notice::mirror_guest_unfiltered(domain.name, interface.network)));
      }
    }
  }
  return std::optional<Notice>();
}

// Loads the rules, and returns the alarm about a guest that they do not cover.
Result<std::optional<Notice>> guard_mirrors(const std::string& directory,
                                            const MirrorGuard::Ends& ends) {
  const auto links = find_mirror_links(ends);
  if (!links) return links.error();
  const Status loaded =
      drbd::filter_guests(directory, rules_for(ends, links.value()), !ends.empty());
  if (!loaded) return loaded.error();
  return find_unfiltered_guest(links.value());
}

}  // namespace

MirrorGuard::MirrorGuard(Loop& loop, const Controller& controller, std::string directory,
                         std::function<void()> on_alarm)
    : loop_(loop),
      controller_(controller),
      directory_(std::move(directory)),
      on_alarm_(std::move(on_alarm)) {
  loop_.post([this] { tick(); });
}

void MirrorGuard::tick() {
  static constexpr Duration kInterval{1000};
  // Routes and guests change, and another program may have flushed the rules.
  static constexpr Duration kReloadInterval{15000};
  loop_.add_timer(kInterval, [this] { tick(); });
  const Configuration& config = controller_.state().config;
  // A daemon without a state must leave the rules of its predecessor in place.
  if (loading_ || config.nodes.empty()) return;
  Ends ends = declared_ends(config);
  if (ends_ == ends && watchdog::boottime() < next_load_) return;
  ends_ = ends;
  loading_ = true;
  loader_.submit([this, directory = directory_, ends = std::move(ends)] {
    const auto guarded = guard_mirrors(directory, ends);
    std::optional<Notice> alarm;
    if (guarded) {
      alarm = guarded.value();
    } else if (!ends.empty()) {  // otherwise only the removal has failed, which is repeated
      alarm = notice::alarm_mirror_exposed(
          ends.begin()->first, notice::mirror_guest_filter_failed(guarded.error().message));
    }
    return [this, alarm] {
      loading_ = false;
      next_load_ = watchdog::boottime() + kReloadInterval;
      if (std::exchange(alarm_, alarm) != alarm) on_alarm_();
    };
  });
}

}  // namespace clusterd::node_daemon
