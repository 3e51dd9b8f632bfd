#include "resource-agents/colo/pair_parts.h"

#include <fmt/core.h>

#include <algorithm>
#include <set>

namespace clusterd::colo {
namespace {

constexpr const char* kKeyFile = "keys.psk";  // QEMU requires this name, and the user `qemu`

}  // namespace

GuestDisk guest_disk(PairQemu& qemu) {
  std::vector<GuestDisk> disks;
  for (const Json& drive : qemu.run("query-block")) {
    if (!drive.contains("inserted") || drive.at("inserted").at("ro")) continue;
    const Json& node = drive.at("inserted");
    const Json& image = node.at("image");
    disks.push_back({drive.at("qdev"), node.at("node-name"), image.at("virtual-size"),
                     !image.contains("backing-filename") && !image.contains("snapshots")});
  }
  if (disks.size() == 1) return disks.front();
  throw Failure{Failure::Kind::rejected,
                fmt::format("the guest writes {} disks instead of one", disks.size())};
}

void attach_node(PairQemu& qemu, const GuestDisk& disk, const std::string& node) {
  qemu.run("qom-set", {{"path", disk.device}, {"property", "drive"}, {"value", node}});
}

std::map<std::string, std::vector<std::string>> block_graph(PairQemu& qemu) {
  std::map<std::string, std::vector<std::string>> graph;
  for (const Json& node : qemu.run("query-named-block-nodes", {{"flat", true}})) {
    std::vector<std::string>& children = graph[node.at("node-name")];
    for (const Json& child : node.at("children")) children.push_back(child.at("node-name"));
  }
  return graph;
}

std::optional<std::string> finish_job(PairQemu& qemu, const std::string& id) {
  std::optional<std::string> error;
  qemu.await("the job " + id, Duration(30000), [&] {
    for (const Json& job : qemu.run("query-jobs")) {
      if (job.at("id") != id || job.at("status") != "concluded") continue;
      if (job.contains("error")) error = job.at("error");
      return true;
    }
    return false;
  });
  qemu.run("job-dismiss", {{"id", id}});
  return error;
}

std::optional<std::string> guest_netdev(PairQemu& qemu) {
  const Json interfaces = qemu.run("query-rx-filter");
  if (interfaces.empty()) return std::nullopt;
  if (interfaces.size() > 1) {
    throw Failure{Failure::Kind::rejected, "the guest has more than one network interface"};
  }
  return "host" + interfaces.front().at("name").get<std::string>();  // as libvirt names it
}

void enable_colo(PairQemu& qemu, const char* endpoint, const std::string& key) {
  qemu.write_secret(kKeyFile, "qemu:" + key + "\n");
  qemu.run("object-add", {{"qom-type", "tls-creds-psk"},
                          {"id", kCredentials},
                          {"dir", qemu.domain().directory},
                          {"endpoint", endpoint}});
  Json capabilities = Json::array();
  for (const char* name : {"return-path", "x-colo", "auto-converge"}) {
    capabilities.push_back({{"capability", name}, {"state", true}});
  }
  qemu.run("migrate-set-capabilities", {{"capabilities", capabilities}});
  qemu.run("migrate-set-parameters", {{"tls-creds", kCredentials}});
}

void delete_objects(PairQemu& qemu, std::vector<std::string> ids) {
  std::set<std::string> existing;
  for (const Json& object : qemu.run("qom-list", {{"path", "/objects"}})) {
    existing.insert(object.at("name").get<std::string>());
  }
  ids.emplace_back(kCredentials);
  for (const std::string& id : ids) {
    if (existing.contains(id)) qemu.run("object-del", {{"id", id}});
  }
  for (const Json& device : qemu.run("query-chardev")) {
    const std::string id = device.at("label");
    if (id.starts_with("pair-")) qemu.run("chardev-remove", {{"id", id}});
  }
  qemu.remove_file(kKeyFile);
}

}  // namespace clusterd::colo
