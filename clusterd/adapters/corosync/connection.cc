#include "clusterd/adapters/corosync/connection.h"

#include <algorithm>
#include <array>
#include <cstring>

#include "clusterd/adapters/corosync/cmap_nodelist.h"
#include "clusterd/adapters/corosync/trusted_connect.h"

namespace clusterd::corosync {
namespace {

constexpr int kLinks = 8;  // KNET_MAX_LINK

std::string link_key(NodeId node, int link) {
  return "stats.knet.node" + std::to_string(node.value) + ".link" + std::to_string(link) + ".";
}

}  // namespace

Result<std::shared_ptr<Connection>> Connection::open(const CorosyncCallbacks& callbacks,
                                                     void* context, const std::string& group) {
  std::shared_ptr<Connection> made(new Connection);  // closes its handles if a step fails
  Connection& self = *made;
  Status step = self.open_cmap(callbacks, context);
  if (step) step = self.open_quorum(callbacks, context);
  if (step) step = open_votes(self.votes_);
  if (step) step = open_votes(self.liveness_);
  if (step) step = self.open_cpg(callbacks, context);
  // Join last, so that the quorum data is already on its way when the first view needs it.
  if (step) step = self.join(group);
  if (!step) return step.error();
  return made;
}

Connection::~Connection() {
  if (cpg_ != 0) cpg_finalize(cpg_);
  if (votes_ != 0) votequorum_finalize(votes_);
  if (liveness_ != 0) votequorum_finalize(liveness_);
  if (quorum_ != 0) quorum_finalize(quorum_);
  if (cmap_ != 0) cmap_finalize(cmap_);
  if (stats_ != 0) cmap_finalize(stats_);
}

Status Connection::open_cpg(const CorosyncCallbacks& callbacks, void* context) {
  cpg_model_v1_data_t model{};
  model.model = CPG_MODEL_V1;
  model.cpg_deliver_fn = callbacks.deliver;
  model.cpg_confchg_fn = callbacks.group_change;
  model.cpg_totem_confchg_fn = callbacks.ring_change;
  model.flags = CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF;
  cs_error_t rc = connect_if_trusted("cpg", [&] {
    return cpg_model_initialize(&cpg_, CPG_MODEL_V1, reinterpret_cast<cpg_model_data_t*>(&model),
                                context);
  });
  if (rc != CS_OK) {
    cpg_ = 0;
    return corosync_error("libcpg: cannot connect", rc);
  }
  rc = cpg_fd_get(cpg_, &cpg_fd_);
  if (rc != CS_OK) return corosync_error("libcpg: cannot get the descriptor", rc);
  unsigned int id = 0;
  rc = cpg_local_get(cpg_, &id);
  if (rc != CS_OK) return corosync_error("libcpg: cannot read this node's id", rc);
  self_ = NodeId(id);
  return ok_status();
}

Status Connection::open_quorum(const CorosyncCallbacks& callbacks, void* context) {
  quorum_model_v1_data_t model{};
  model.model = QUORUM_MODEL_V1;
  model.quorum_notify_fn = callbacks.quorum;
  model.nodelist_notify_fn = callbacks.nodelist;
  std::uint32_t type = 0;
  cs_error_t rc = connect_if_trusted("quorum", [&] {
    return quorum_model_initialize(&quorum_, QUORUM_MODEL_V1,
                                   reinterpret_cast<quorum_model_data_t*>(&model), &type, context);
  });
  if (rc != CS_OK) {
    quorum_ = 0;
    return corosync_error("libquorum: cannot connect", rc);
  }
  if (type != QUORUM_SET) {
    return Error{"Corosync has no quorum provider: set quorum { provider: corosync_votequorum }"};
  }
  rc = quorum_fd_get(quorum_, &quorum_fd_);
  if (rc != CS_OK) return corosync_error("libquorum: cannot get the descriptor", rc);
  rc = quorum_trackstart(quorum_, CS_TRACK_CURRENT | CS_TRACK_CHANGES);
  if (rc != CS_OK) return corosync_error("libquorum: cannot track changes", rc);
  return ok_status();
}

// Tracking is not used, because votequorum notifies only when quorum changes, as libquorum does.
// Other changes of the quorum device's vote must be polled.
Status Connection::open_votes(votequorum_handle_t& handle) {
  votequorum_callbacks_t none{};
  const cs_error_t rc =
      connect_if_trusted("votequorum", [&] { return votequorum_initialize(&handle, &none); });
  if (rc == CS_OK) return ok_status();
  handle = 0;
  return corosync_error("libvotequorum: cannot connect", rc);
}

Status Connection::open_cmap(const CorosyncCallbacks& callbacks, void* context) {
  cs_error_t rc = connect_if_trusted("cmap", [&] { return cmap_initialize(&cmap_); });
  if (rc != CS_OK) {
    cmap_ = 0;
    return corosync_error("libcmap: cannot connect", rc);
  }
  rc = cmap_fd_get(cmap_, &cmap_fd_);
  if (rc != CS_OK) return corosync_error("libcmap: cannot get the descriptor", rc);
  // A reload of corosync.conf may change names and votes without any membership change.
  constexpr std::int32_t kAnyChange =
      CMAP_TRACK_ADD | CMAP_TRACK_DELETE | CMAP_TRACK_MODIFY | CMAP_TRACK_PREFIX;
  cmap_track_handle_t track{};
  rc = cmap_track_add(cmap_, "nodelist.", kAnyChange, callbacks.configuration, context, &track);
  if (rc != CS_OK) return corosync_error("libcmap: cannot track the nodelist", rc);
  // Without the state of the links, no node could resolve a partial split (R37).
  rc = connect_if_trusted("cmap", [&] { return cmap_initialize_map(&stats_, CMAP_MAP_STATS); });
  if (rc != CS_OK) return corosync_error("libcmap: cannot open the statistics", rc);
  return ok_status();
}

FlatSet<NodeId> Connection::read_unreachable(const FlatSet<NodeId>& nodes) const {
  FlatSet<NodeId> silent;
  for (const NodeId& node : nodes) {
    if (node == self_) continue;
    bool known = false;
    bool reachable = false;
    for (int link = 0; link < kLinks && !reachable; ++link) {
      const std::string key = link_key(node, link) + "connected";
      std::uint8_t connected = 0;
      if (cmap_get_uint8(stats_, key.c_str(), &connected) != CS_OK) continue;
      known = true;
      reachable = connected != 0;
    }
    if (known && !reachable) silent.insert(node);
  }
  return silent;
}

std::optional<double> Connection::statistic(const std::string& key) const {
  std::array<char, sizeof(std::uint64_t)> bytes{};
  std::size_t size = bytes.size();
  cmap_value_types_t type{};
  if (cmap_get(stats_, key.c_str(), bytes.data(), &size, &type) != CS_OK) return std::nullopt;
  const auto as = [&](auto value) {
    std::memcpy(&value, bytes.data(), sizeof value);
    return static_cast<double>(value);
  };
  switch (type) {
    case CMAP_VALUETYPE_UINT8:
      return as(std::uint8_t{});
    case CMAP_VALUETYPE_UINT16:
      return as(std::uint16_t{});
    case CMAP_VALUETYPE_UINT32:
      return as(std::uint32_t{});
    case CMAP_VALUETYPE_UINT64:
      return as(std::uint64_t{});
    case CMAP_VALUETYPE_FLOAT:
      return as(float{});
    case CMAP_VALUETYPE_DOUBLE:
      return as(double{});
    case CMAP_VALUETYPE_INT8:
    case CMAP_VALUETYPE_INT16:
    case CMAP_VALUETYPE_INT32:
    case CMAP_VALUETYPE_INT64:
    case CMAP_VALUETYPE_STRING:
    case CMAP_VALUETYPE_BINARY:
      break;  // the keys that are read have none of these types
  }
  return std::nullopt;
}

RingSnapshot Connection::read_ring(const FlatMap<NodeId, std::string>& nodes) const {
  constexpr double kMilli = 1e-3;
  constexpr double kMicro = 1e-6;
  RingSnapshot ring;
  const auto read = [this](const std::string& key) { return statistic(key).value_or(0); };
  ring.rotation = read("stats.srp.mtt_rx_token") * kMilli;
  ring.gatherings = static_cast<std::uint64_t>(read("stats.srp.gather_entered"));
  ring.pause = read("stats.schedmiss.0.delay") * kMilli;
  for (const auto& [node, name] : nodes) {
    for (int link = 0; node != self_ && link < kLinks; ++link) {
      const std::string key = link_key(node, link);
      const auto connected = statistic(key + "connected");
      if (!connected) continue;
      ring.links.push_back({name, link, *connected != 0, read(key + "latency_ave") * kMicro,
                            static_cast<std::uint64_t>(read(key + "down_count"))});
    }
  }
  return ring;
}

Status Connection::join(const std::string& group) {
  if (group.size() >= CPG_MAX_NAME_LENGTH) return Error{"group name too long"};
  group_.length = static_cast<std::uint32_t>(group.size());
  std::memcpy(group_.value, group.data(), group.size());
  const cs_error_t rc = cpg_join(cpg_, &group_);
  if (rc != CS_OK) return corosync_error("libcpg: cannot join group " + group, rc);
  return ok_status();
}

void Connection::leave() {
  cpg_leave(cpg_, &group_);
}

void Connection::await_response() const {
  // An error is a response too. The dispatch calls report a connection that has ended.
  votequorum_info unused{};
  static_cast<void>(votequorum_getinfo(liveness_, self_.value, &unused));
}

Result<VoteFacts> Connection::read_votes() const {
  const auto list = read_nodelist(cmap_);
  if (!list) return list.error();
  votequorum_info info{};
  const cs_error_t rc = votequorum_getinfo(votes_, self_.value, &info);
  if (rc != CS_OK) return corosync_error("libvotequorum: cannot read this node's votes", rc);
  VoteFacts read;
  read.device_sync_timeout = list.value().device_sync_timeout;
  read.token = Duration(number_at(cmap_, "runtime.config.totem.token", 0));
  read.consensus = Duration(number_at(cmap_, "runtime.config.totem.consensus", 0));
  read.ring_change = longest_ring_change(cmap_);
  for (const auto& [id, node] : list.value().nodes) {
    read.facts.votes[id] = node.votes;
    read.facts.names[id] = node.name;
  }
  // A node's votes can be changed at run time. Each node reports its own current value.
  read.facts.votes[self_] = info.node_votes;
  read.facts.wait_for_all = (info.flags & VOTEQUORUM_INFO_WAIT_FOR_ALL) != 0;
  read.facts.device_max_votes = info.qdevice_votes;
  read.facts.quorum = info.quorum;
  // ffsplit is the default algorithm of the model `net` (corosync-qdevice(8)).
  const std::string algorithm = string_at(cmap_, "quorum.device.net.algorithm");
  read.facts.device_needs_half = string_at(cmap_, "quorum.device.model") == "net" &&
                                 (algorithm.empty() || algorithm == "ffsplit");
  if ((info.flags & VOTEQUORUM_INFO_QDEVICE_CAST_VOTE) != 0) {
    read.facts.device_votes = info.qdevice_votes;
  }
  return read;
}

}  // namespace clusterd::corosync
