// Reads the nodelist of corosync.conf from the running Corosync, through libcmap.
#pragma once

#include <corosync/cmap.h>

#include <map>
#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd::corosync {

// A connection to one of Corosync's maps. The constructor blocks.
class Cmap {
 public:
  explicit Cmap(cmap_map_t map = CMAP_MAP_ICMAP);
  ~Cmap();
  Cmap(const Cmap&) = delete;
  Cmap& operator=(const Cmap&) = delete;

  // Returns CS_OK if it is connected. Otherwise, all calls with get() fail.
  [[nodiscard]] cs_error_t code() const { return code_; }
  [[nodiscard]] cmap_handle_t get() const { return handle_; }

 private:
  cmap_handle_t handle_ = 0;
  cs_error_t code_;
};

struct ConfiguredNode {
  std::string name;  // the node's `name`, or its ring0_addr if it has none
  std::uint32_t votes = 1;
  std::map<std::uint8_t, std::string> addresses{};  // or host names, by link
};

struct Nodelist {
  NodeId self;
  std::map<NodeId, ConfiguredNode> nodes;
  // How long a quorum device may delay a membership change (sync_timeout); 0 without a device.
  Duration device_sync_timeout{0};
};

// Blocks for several round trips, so the main loop must not call it. Fails if Corosync is not
// running, or has no nodelist with node ids.
[[nodiscard]] Result<Nodelist> read_nodelist();
// Does the same on an open connection.
[[nodiscard]] Result<Nodelist> read_nodelist(cmap_handle_t cmap);

// These return the value of a key. If it is missing or has another type, they return an empty
// string or `otherwise`.
[[nodiscard]] std::string string_at(cmap_handle_t cmap, const std::string& key);
[[nodiscard]] std::uint32_t number_at(cmap_handle_t cmap, const std::string& key,
                                      std::uint32_t otherwise);

// Returns whether Corosync authenticates its packets.
[[nodiscard]] bool is_authenticated(cmap_handle_t cmap);

// Returns the longest time from the failure of a node until messages are delivered again. This is
// `token` plus `consensus`, or the quorum device's detection time if that is longer, because
// votequorum waits for the device's vote. Source: Corosync 3.1.7, exec/votequorum.c
// (votequorum_sync_process).
[[nodiscard]] Duration longest_ring_change(cmap_handle_t cmap);
// Returns an error such as "libcpg: cannot join: Corosync is not ready yet (code 6)".
[[nodiscard]] Error corosync_error(const std::string& what, cs_error_t code);

}  // namespace clusterd::corosync
