#include "clusterd/daemon/services/satellite_service.h"

#include <algorithm>
#include <utility>

#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/links.h"
#include "clusterd/notices/render.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::node_daemon {

std::vector<satellites::Route> routes_to_voters(const corosync::KnetLinks& links, NodeId self) {
  std::vector<std::uint8_t> own;
  for (const auto& [path, endpoint] : links.endpoints) {
    if (path.node == self) own.push_back(path.link);
  }
  std::vector<NodeId> voters;
  for (const auto& [id, votes] : links.votes) voters.push_back(id);
  std::vector<satellites::Route> routes;
  for (std::size_t shift = 0; shift < own.size(); ++shift) {
    for (std::size_t turn = 0; turn < voters.size(); ++turn) {
      const NodeId voter = voters[(self.value + turn) % voters.size()];
      const std::uint8_t link = own[(shift + turn) % own.size()];
      const auto other = links.endpoints.find({voter, link});
      if (other == links.endpoints.end()) continue;
      routes.push_back({voter, links.endpoints.at({self, link}).address, other->second.address});
    }
  }
  return routes;
}

SatelliteService::SatelliteService(Loop& loop, const NodeIdentity& self, Hooks hooks)
    : loop_(loop),
      self_(self),
      hooks_(std::move(hooks)),
      links_(loop, self.kind,
             {hooks_.post,
              [this](const Error& error) {
                const auto line = log_limiter_.admit(
                    watchdog::boottime(), "A satellite link has failed: " + error.message);
                if (line) hooks_.warn(*line);
              },
              hooks_.wake}) {}

Status SatelliteService::read_nodes(const NodeIdentity& self, Files& files) {
  const auto section = corosync::read_satellite_section();
  if (!section) return section.error();
  // The satellites of the state are still probed after the section has been lost.
  if (files.settings.port == 0 || !section.value().satellites.empty()) {
    files.settings.port = section.value().port;
  }
  if (self.kind == NodeKind::voter) {
    files.settings.listed = section.value().satellites;
    return ok_status();
  }
  auto links = corosync::read_links_of_all_nodes(&files.resolved);
  if (!links) return links.error();
  files.resolved = std::move(links).value();
  files.settings.routes = routes_to_voters(files.resolved, self.node);
  return ok_status();
}

// The keys must follow their replacement even while corosync.conf is invalid.
SatelliteService::Files SatelliteService::read_files(const NodeIdentity& self, Files files) {
  // Parsing the list of 256 nodes four times a second would be most of an idle daemon's work.
  const auto conf = corosync::read_corosync_conf_text();
  Status status = conf && conf.value() == files.conf ? ok_status() : read_nodes(self, files);
  files.conf = conf && status ? std::optional(conf.value()) : std::nullopt;
  if (const auto secrets = corosync::read_accepted_keys()) {
    files.settings.secrets = secrets.value();
  } else if (!files.settings.listed.empty()) {
    status = secrets.error();  // without satellites, Corosync may have another key file, or none
  }
  files.problem = status ? "" : status.error().message;
  return files;
}

Status SatelliteService::start(LinkListener& listener, const Controller& controller) {
  controller_ = &controller;
  Files files = read_files(self_, {});
  if (!files.problem.empty()) return Error{files.problem};
  follow(std::move(files));
  return links_.start(listener);
}

void SatelliteService::follow(Files files) {
  const Files before = std::exchange(files_, std::move(files));
  const satellites::LinkSettings& settings = files_.settings;
  if (settings != before.settings) links_.configure(settings);
  if (settings.listed != before.settings.listed) hooks_.post(SatellitesListed{settings.listed});
  if (files_.problem != before.problem) {
    if (!files_.problem.empty())
      hooks_.warn(render(notice::alarm_satellite_links_failed(files_.problem)));
    hooks_.wake();
  }
  // The nodes must learn of a new key before the next step of its replacement.
  const bool is_in_use = self_.kind == NodeKind::satellite || !settings.listed.empty();
  loop_.add_timer(Duration(is_in_use ? 250 : 1000), [this] {
    reader_.submit([this, self = self_, last = files_] {
      return [this, read = read_files(self, last)] { follow(read); };
    });
  });
}

void SatelliteService::add_alarms(std::vector<Notice>& alarms) const {
  const satellites::LinkProblems& problems = links_.problems();
  const std::string& failure = files_.problem.empty() ? problems.failure : files_.problem;
  if (!failure.empty()) alarms.push_back(notice::alarm_satellite_links_failed(failure));
  for (const satellites::SilentAddress& silent : problems.silent) {
    alarms.push_back(notice::alarm_satellite_probe_unanswered(
        node_name(controller_->state(), silent.satellite), silent.address,
        std::uint32_t{files_.settings.port}));
  }
}

}  // namespace clusterd::node_daemon
