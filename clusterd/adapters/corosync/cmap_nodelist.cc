#include "clusterd/adapters/corosync/cmap_nodelist.h"

#include <fmt/core.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <memory>

#include "clusterd/adapters/corosync/corosync_settings.h"
#include "clusterd/adapters/corosync/trusted_connect.h"

namespace clusterd::corosync {

namespace {

// Returns each K in `nodelist.node.K.`. The numbers may have gaps after a reload.
Result<std::map<unsigned, bool>> positions(cmap_handle_t cmap) {
  cmap_iter_handle_t iterator{};
  const cs_error_t rc = cmap_iter_init(cmap, "nodelist.node.", &iterator);
  if (rc != CS_OK) return corosync_error("libcmap: cannot read the nodelist", rc);
  std::map<unsigned, bool> found;
  char key[CMAP_KEYNAME_MAXLEN + 1] = {};
  while (cmap_iter_next(cmap, iterator, key, nullptr, nullptr) == CS_OK) {
    unsigned position = 0;
    if (std::sscanf(key, "nodelist.node.%u.", &position) == 1) found[position] = true;
  }
  cmap_iter_finalize(cmap, iterator);
  return found;
}

constexpr std::uint8_t kMaxLinks = 8;  // KNET_MAX_LINK
// How long votequorum waits for the device's vote before it completes a membership change, in ms.
constexpr std::uint32_t kDefaultSyncTimeout = 30'000;

}  // namespace

Cmap::Cmap(cmap_map_t map)
    : code_(connect_if_trusted("cmap", [&] { return cmap_initialize_map(&handle_, map); })) {}

Cmap::~Cmap() {
  if (code_ == CS_OK) cmap_finalize(handle_);
}

std::string string_at(cmap_handle_t cmap, const std::string& key) {
  struct Free {
    void operator()(char* text) const { std::free(text); }
  };
  char* text = nullptr;
  if (cmap_get_string(cmap, key.c_str(), &text) != CS_OK) return {};
  const std::unique_ptr<char, Free> owner(text);
  return text;
}

std::uint32_t number_at(cmap_handle_t cmap, const std::string& key, std::uint32_t otherwise) {
  std::uint32_t number = otherwise;
  if (cmap_get_uint32(cmap, key.c_str(), &number) != CS_OK) return otherwise;
  return number;
}

// `secauth: on` only changes the default of crypto_hash from none to sha256: corosync.conf(5).
bool is_authenticated(cmap_handle_t cmap) {
  const std::string hash = string_at(cmap, "totem.crypto_hash");
  return hash.empty() ? string_at(cmap, "totem.secauth") == "on" : hash != "none";
}

Duration longest_ring_change(cmap_handle_t cmap) {
  const auto span = [&](const char* key, Duration otherwise) {
    return Duration(number_at(cmap, key, static_cast<std::uint32_t>(otherwise.count())));
  };
  const Duration ring = span("runtime.config.totem.token", Duration(0)) +
                        span("runtime.config.totem.consensus", Duration(0));
  if (string_at(cmap, "quorum.device.model").empty()) return ring;
  return std::max(ring,
                  qdevice_detection_time(span("quorum.device.timeout", QdeviceSettings{}.timeout)));
}

Error corosync_error(const std::string& what, cs_error_t code) {
  // These are the codes that operators encounter. cs_strerror() returns only the enumerator's name.
  std::string why = "error";
  if (code == CS_ERR_LIBRARY) why = "Corosync is not running. See `systemctl status corosync`";
  if (code == CS_ERR_TRY_AGAIN) why = "Corosync is not ready yet";
  if (code == CS_ERR_ACCESS) why = "permission denied. Run this as root";
  if (code == CS_ERR_SECURITY) {
    why = "a process that is not root holds Corosync's socket: find it with `ss -xlp` and stop it";
  }
  if (code == CS_ERR_EXIST) why = "already exists";
  if (code == CS_ERR_NOT_EXIST) why = "does not exist";
  if (code == CS_ERR_NO_MEMORY || code == CS_ERR_NO_SPACE) why = "out of memory. Check /dev/shm";
  return {fmt::format("{}: {} (code {})", what, why, static_cast<int>(code))};
}

Result<Nodelist> read_nodelist(cmap_handle_t cmap) {
  Nodelist list;
  list.self = NodeId(number_at(cmap, "runtime.votequorum.this_node_id", 0));
  const auto found = positions(cmap);
  if (!found) return found.error();
  for (const auto& [position, present] : found.value()) {
    const std::string prefix = "nodelist.node." + std::to_string(position) + ".";
    const NodeId id(number_at(cmap, prefix + "nodeid", 0));
    if (id.value == 0) {
      return Error{"corosync.conf: node " + std::to_string(position) +
                   " of the nodelist has no nodeid; clusterd needs one for each node"};
    }
    ConfiguredNode node;
    node.name = string_at(cmap, prefix + "name");
    if (node.name.empty()) node.name = string_at(cmap, prefix + "ring0_addr");
    node.votes = number_at(cmap, prefix + "quorum_votes", 1);
    for (std::uint8_t link = 0; link < kMaxLinks; ++link) {
      std::string address = string_at(cmap, fmt::format("{}ring{}_addr", prefix, link));
      if (!address.empty()) node.addresses[link] = std::move(address);
    }
    list.nodes.emplace(id, std::move(node));
  }
  // string_at cannot distinguish a missing key from a lost connection, so test the connection last.
  if (const auto still = positions(cmap); !still) return still.error();
  if (list.nodes.empty()) return Error{"corosync.conf has no nodelist; clusterd needs one"};
  if (!string_at(cmap, "quorum.device.model").empty()) {
    list.device_sync_timeout =
        Duration(number_at(cmap, "quorum.device.sync_timeout", kDefaultSyncTimeout));
  }
  return list;
}

Result<Nodelist> read_nodelist() {
  const Cmap cmap;
  if (cmap.code() != CS_OK) {
    return corosync_error("libcmap: cannot connect to Corosync", cmap.code());
  }
  Result<Nodelist> list = read_nodelist(cmap.get());
  if (list && list.value().self.value == 0) {
    return Error{
        "Corosync does not report this node's id. Check that its quorum provider is "
        "corosync_votequorum"};
  }
  return list;
}

}  // namespace clusterd::corosync
