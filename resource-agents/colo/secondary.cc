#include "resource-agents/colo/secondary.h"

#include <fmt/core.h>

#include <mutex>

#include "clusterd/os/file.h"
#include "clusterd/os/migration_ports.h"
#include "resource-agents/colo/checkpoint_log.h"
#include "resource-agents/colo/pair_parts.h"

namespace clusterd::colo {
namespace {

using enum Failure::Kind;

// The disk copy receives the primary's writes at once. The hidden overlay keeps what they replace,
// and the active one takes the secondary's own writes. Each checkpoint empties both.
constexpr const char* kHiddenOverlay = "pair-hidden";
constexpr const char* kActiveOverlay = "pair-active";
constexpr const char* kReplication = "pair-replication";

void set_link(PairQemu& qemu, const std::string& netdev, bool up) {
  qemu.run("set_link", {{"name", netdev}, {"up", up}});
}

void create_image(PairQemu& qemu, const Json& options) {
  qemu.run("blockdev-create", {{"job-id", "pair-create"}, {"options", options}});
  if (const auto error = finish_job(qemu, "pair-create")) {
    throw Failure{rejected, "cannot create an overlay: " + *error};
  }
}

// An overlay has no data that must survive QEMU, so it is never flushed.
void add_overlay(PairQemu& qemu, const char* name, const std::string& backing, std::uint64_t size) {
  const Json file = {{"driver", "file"}, {"filename", qemu.path_of(name)}};
  create_image(qemu, {{"driver", "file"}, {"filename", qemu.path_of(name)}, {"size", 0}});
  create_image(qemu, {{"driver", "qcow2"}, {"file", file}, {"size", size}});
  qemu.run("blockdev-add", {{"driver", "qcow2"},
                            {"node-name", name},
                            {"file", file},
                            {"backing", backing},
                            {"cache", {{"no-flush", true}}}});
}

Json any_address(std::uint16_t port) {
  return {{"type", "inet"}, {"data", {{"host", ""}, {"port", std::to_string(port)}}}};
}

// Returns the first port on which `listen` succeeds. libvirt takes its own ports from the bottom of
// the range, and probe_migration_ports() connects to both ends.
std::uint16_t listen_in_range(const std::function<void(std::uint16_t)>& listen) {
  const MigrationPorts range = read_migration_ports();
  Failure last{rejected, "libvirt's range of migration ports is too small"};
  for (int port = range.max - 1; port > range.min; --port) {
    const auto failure = catch_failure([&] { listen(static_cast<std::uint16_t>(port)); });
    if (!failure) return static_cast<std::uint16_t>(port);
    last = *failure;
    if (last.kind != rejected) break;
  }
  throw last;
}

// virtlogd may have rotated the log since QEMU's start.
std::string read_log(const PairQemu& qemu) {
  const std::string path = "/var/log/libvirt/qemu/" + qemu.domain().name + ".log";
  const std::string older = require(read_file(path + ".0")).value_or("");
  return older + require(read_file(path)).value_or("");
}

// The primary releases its output when a checkpoint has arrived, and not when it is loaded. A
// failover during the load, or after a failed one, would mix the disk of one checkpoint with the
// memory of the next. Without its connection, a guest that runs begins no further load.
void require_complete_checkpoint(PairQemu& qemu, const std::string& copy) {
  const auto failure = catch_failure([&] {
    qemu.await("the last checkpoint", Duration(3000), [&] {
      return qemu.run("query-status").at("running").get<bool>() ||
             shows_lost_connection(read_log(qemu), copy);
    });
  });
  if (!failure) return;
  throw Failure{failure->kind == timed_out ? rejected : failure->kind,
                "it may have failed to load a checkpoint: " + failure->message};
}

void require_sound_disk(PairQemu& qemu) {
  const Json status = qemu.run("query-xen-replication-status");
  if (!status.at("error")) return;
  throw Failure{rejected, "its copy of the disk has failed: " + status.value("desc", "")};
}

}  // namespace

SecondaryEndpoint prepare_secondary(PairQemu& qemu, const std::string& key) {
  // The backend now drops all frames. The guest gets its link back with the primary's state. A
  // filter would not do, because QEMU disables all filters when a takeover begins (F4).
  if (const auto netdev = guest_netdev(qemu)) set_link(qemu, *netdev, false);
  const GuestDisk disk = guest_disk(qemu);
  add_overlay(qemu, kHiddenOverlay, disk.node, disk.size);
  add_overlay(qemu, kActiveOverlay, kHiddenOverlay, disk.size);
  qemu.run("blockdev-add", {{"driver", "replication"},
                            {"node-name", kReplication},
                            {"mode", "secondary"},
                            {"top-id", kReplication},
                            {"file", kActiveOverlay}});
  attach_node(qemu, disk, kReplication);
  enable_colo(qemu, "server", key);
  // Another secondary must not take the port for the memory while it is briefly free.
  static std::mutex choosing_ports;
  const std::lock_guard turn(choosing_ports);
  SecondaryEndpoint endpoint;
  endpoint.disk_port = listen_in_range([&](std::uint16_t port) {
    qemu.run("nbd-server-start", {{"addr", any_address(port)}, {"tls-creds", kCredentials}});
  });
  qemu.run("block-export-add", {{"type", "nbd"},
                                {"id", "pair-export"},
                                {"node-name", disk.node},
                                {"name", kDiskExport},
                                {"writable", true}});
  // QEMU permits only one attempt to listen for a migration, so a character device finds the port.
  endpoint.memory_port = listen_in_range([&](std::uint16_t port) {
    const Json socket = {{"addr", any_address(port)}, {"server", true}, {"wait", false}};
    qemu.run("chardev-add",
             {{"id", "pair-port"}, {"backend", {{"type", "socket"}, {"data", socket}}}});
  });
  qemu.run("chardev-remove", {{"id", "pair-port"}});
  qemu.run("migrate-incoming",
           {{"uri", fmt::format("tcp::{}", endpoint.memory_port)}, {"exit-on-error", false}});
  return endpoint;
}

void leave_primary(PairQemu& qemu, const std::string& copy) {
  qemu.sever_peer();
  const Json colo = qemu.run("query-colo-status");
  const bool is_repeated = colo.at("mode") != "secondary";
  if (!is_repeated) {
    require_complete_checkpoint(qemu, copy);
    qemu.attempt("nbd-server-stop");  // rejected if an earlier attempt has stopped it
    require_sound_disk(qemu);
    qemu.run("x-colo-lost-heartbeat");
  } else if (colo.at("last-mode") != "secondary") {
    throw Failure{rejected, "the secondary has received no checkpoint"};
  }
  // QEMU merges both overlays into the copy, and then attaches that.
  qemu.await("the takeover", Duration(30000), [&] {
    if (qemu.sever_peer()) return false;
    // An earlier attempt may have ended within resume_through_libvirt().
    const std::string status = qemu.run("query-status").at("status");
    if (status != "running" && !(is_repeated && status == "paused")) return false;
    const auto graph = block_graph(qemu);
    return graph.contains(kReplication) && graph.at(kReplication).size() == 1 &&
           graph.at(kReplication).front() != kActiveOverlay;
  });
  const auto graph = block_graph(qemu);
  for (const char* overlay : {kActiveOverlay, kHiddenOverlay}) {
    if (graph.contains(overlay)) qemu.run("blockdev-del", {{"node-name", overlay}});
    qemu.remove_file(overlay);
  }
}

void resume_through_libvirt(PairQemu& qemu, libvirt::Session& session) {
  const libvirt::Domain domain = libvirt::find_domain(session, qemu.domain().vm);
  if (!domain) throw Failure{rejected, libvirt::last_error("cannot find the domain").message};
  qemu.run("stop");
  qemu.await("libvirt's resumption of the guest", kCommandTimeout, [&] {
    if (session.call("virDomainResume", [&] { return virDomainResume(domain.get()); }) == 0) {
      return true;
    }
    // libvirt rejects the call until it has received the event of the pause, and while it is busy.
    const int error = libvirt::last_error_code();
    if (error == VIR_ERR_OPERATION_INVALID || error == VIR_ERR_OPERATION_TIMEOUT) return false;
    throw Failure{rejected, libvirt::last_error("cannot resume the guest").message};
  });
}

void open_network(PairQemu& qemu, bool is_link_up) {
  if (const auto netdev = guest_netdev(qemu)) set_link(qemu, *netdev, is_link_up);
  delete_objects(qemu, {});
  // The rounds cover the 30 seconds for which a bridge with STP blocks a port.
  qemu.run("announce-self", {{"initial", 20}, {"step", 100}, {"max", 5000}, {"rounds", 26}});
}

}  // namespace clusterd::colo
