// The commands and conditions for the NFS server (tests/sim/nfs_server.h).
#include <map>
#include <string>

#include "clusterd/engine/whatif/forecast.h"
#include "tests/scenario/pattern.h"
#include "tests/scenario/player.h"

namespace clusterd::scenario {
namespace {

// nfs-client n1 usual|constant|kept|chosen: the owner from the next boot on.
// nfs-client n1 unmounted | cut-off | connected
void set_nfs_client(sim::SimNfsClient& client, const std::string& what) {
  static const std::map<std::string, sim::SimNfsOwner> kOwners = {
      {"chosen", sim::SimNfsOwner::chosen},
      {"usual", sim::SimNfsOwner::usual},
      {"constant", sim::SimNfsOwner::constant},
      {"kept", sim::SimNfsOwner::kept}};
  if (kOwners.contains(what)) {
    client.kind = kOwners.at(what);
  } else if (what == "unmounted") {
    client.has_mount = false;
  } else {
    client.is_cut_off = either(what, "cut-off", "connected");
  }
}

}  // namespace

void Player::add_nfs() {
  // nfs lease 90s (before `bootstrap`) | nfs delay 3s | nfs refuses | nfs accepts
  const auto current = [this]() -> sim::SimNfsServer& {
    return cluster_ ? cluster().env().nfs : options_.nfs;
  };
  commands_["nfs"] = [current](const Words& w) {
    sim::SimNfsServer& server = current();
    if (word(w, 1) == "lease") {
      server.lease = span(word(w, 2));
    } else if (w[1] == "delay") {
      server.delay = span(word(w, 2));
    } else {
      server.refuses = either(w[1], "refuses", "accepts");
    }
  };
  commands_["nfs-client"] = [current](const Words& w) {
    set_nfs_client(current().clients[NodeId(node_number(word(w, 1)))], word(w, 2));
  };
}

// nfs releases 1 | nfs pending 0 | nfs next-owner n1 usual|own | nfs what-if n1 PATTERN
std::string Player::check_nfs(const Words& condition) const {
  const sim::SimNfsServer& server = cluster().env().nfs;
  const std::string& what = word(condition, 1);
  const ClusterState* state = newest();
  if (state == nullptr) return "no daemon responds";
  if (what == "next-owner") {
    const bool is_usual = server.clients.at(node(word(condition, 2)).id()).has_chosen_usual;
    return is_usual == either(word(condition, 3), "usual", "own") ? "" : "it is the other one";
  }
  if (what == "what-if") {
    const Pattern pattern(condition, 3);
    const Forecast failure =
        forecast_failure(*state, {node(word(condition, 2)).id()}, state->time, {}, true, {});
    std::string found;
    for (const Notice& locks : report_forecast(*state, failure).nfs_locks) {
      if (pattern.matches(locks)) return "";
      found += " " + pattern_of(locks);
    }
    return "the forecast has:" + found;
  }
  const std::uint64_t count =
      either(what, "releases", "pending") ? server.releases : state->nfs.releases.size();
  return count == number(word(condition, 2)) ? "" : fmt::format("there are {}", count);
}

}  // namespace clusterd::scenario
