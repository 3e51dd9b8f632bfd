// What of corosync.conf decides whether a cluster survives its hosts, and what is wrong with it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// How long the arbiter believes a silent host alive, by the `timeout` of the section `device`.
[[nodiscard]] inline Duration arbiter_patience(Duration timeout) {
  return timeout * 6 / 5;
}

// A quorum device of the model `net`: corosync-qdevice here, which asks corosync-qnetd elsewhere.
// Source: corosync-qdevice(8).
struct ArbiterSettings {
  std::string algorithm = "ffsplit";
  std::uint32_t votes = 0;
  Duration timeout{10000};
  bool runs = false;            // corosync-qdevice does, on this host
  bool alive = false;           // ... and tells Corosync how it votes
  bool votes_here = false;      // ... for this host's side
  std::optional<bool> answers;  // see qdevice_connected
};

// As the running Corosync uses it. Sources: corosync.conf(5), votequorum(5).
struct CorosyncSettings {
  NodeId self;
  std::string transport = "knet";
  std::size_t nodes = 0;
  std::size_t links = 0;  // of the node that has the fewest
  bool authenticated = false;
  bool two_node = false;
  bool wait_for_all = false;
  bool last_man_standing = false;
  bool auto_tie_breaker = false;
  std::optional<ArbiterSettings> arbiter;
  Duration token{0};      // with token_coefficient; how long a silent host is waited for ...
  Duration consensus{0};  // ... and then for the others to agree
  Duration ring_change{0};  // see longest_ring_change
};

// Blocks for some round trips: for startup and tools. An error: Corosync does not run.
[[nodiscard]] Result<CorosyncSettings> read_corosync_settings();

enum class Gravity { good, weak, insecure, refused };

struct SettingFinding {
  Gravity gravity = Gravity::good;
  std::string text;  // what it is, and what to do about it
  friend bool operator==(const SettingFinding&, const SettingFinding&) = default;
};

// Pure. With a refused one clusterd does not run: Corosync would then change what a majority is
// without knowing who was proven dead (protocol R8).
[[nodiscard]] std::vector<SettingFinding> judge(const CorosyncSettings& settings);
// An error names all that is refused in the running Corosync, or says that none runs.
[[nodiscard]] Status check_corosync();

}  // namespace clusterd
