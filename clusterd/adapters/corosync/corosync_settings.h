// Reads and evaluates the Corosync settings that determine which failures the cluster survives.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd::corosync {

// This file exists in the daemon's run_dir while the node should lose an even split.
inline constexpr const char* kYieldFile = "yields-split";

// Returns how long corosync-qnetd considers an unreachable node alive, given the `timeout` in the
// `device` section.
[[nodiscard]] inline Duration qdevice_detection_time(Duration timeout) {
  return timeout * 6 / 5;
}

// A quorum device of the model `net`: the local corosync-qdevice and a remote corosync-qnetd.
// Source: corosync-qdevice(8).
struct QdeviceSettings {
  std::string algorithm = "ffsplit";
  std::uint32_t votes = 0;
  Duration timeout{10000};
  bool runs = false;              // corosync-qdevice is running on this node
  bool alive = false;             // it reports its vote to Corosync
  bool votes_here = false;        // it votes for this node's partition
  std::optional<bool> connected;  // see qdevice_connected()
};

// The settings of the running Corosync. Sources: corosync.conf(5), votequorum(5).
struct CorosyncSettings {
  NodeId self;
  std::string transport = "knet";
  std::size_t nodes = 0;
  std::size_t links = 0;  // of the node that has the fewest
  bool authenticated = false;
  std::string key_file;  // totem.keyfile; empty if it is not set
  bool two_node = false;
  bool wait_for_all = false;
  bool last_man_standing = false;
  bool auto_tie_breaker = false;
  std::optional<QdeviceSettings> qdevice;
  Duration token{0};        // the token timeout, including token_coefficient
  Duration consensus{0};    // the time that the remaining nodes then have to agree
  Duration ring_change{0};  // see longest_ring_change()
};

// Blocks for several round trips, so it is only for startup and tools. Fails if Corosync is not
// running.
[[nodiscard]] Result<CorosyncSettings> read_corosync_settings();

// The daemon does not start with a `rejected` setting, such as last_man_standing. Corosync would
// then grant quorum to nodes without a majority, although the others may still be running (R8).
enum class SettingRating { good, weak, insecure, rejected };

struct SettingFinding {
  SettingRating rating = SettingRating::good;
  Notice notice;
};

// Rates the quorum, link and timeout settings. Does no I/O.
[[nodiscard]] std::vector<SettingFinding> evaluate_corosync(const CorosyncSettings& settings);
// Fails if Corosync is not running, or with a list of all its rejected settings.
[[nodiscard]] Status check_corosync();

}  // namespace clusterd::corosync
