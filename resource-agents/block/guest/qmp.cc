#include "resource-agents/block/guest/qmp.h"

#include <libvirt/libvirt-qemu.h>

#include <algorithm>

namespace clusterd::block {
namespace {

BlockNode read_block_node(const nlohmann::json& described) {
  using Pointer = nlohmann::json::json_pointer;
  const nlohmann::json& image = described.at("image");
  BlockNode node;
  node.name = described.at("node-name").get<std::string>();
  node.size = image.at("virtual-size").get<std::uint64_t>();
  node.file = described.value("file", "");
  // Other programs can write to an external data file while the image is closed.
  node.stores_bitmaps = described.at("drv") == "qcow2" &&
                        image.value(Pointer("/format-specific/data/compat"), "") == "1.1" &&
                        !image.contains(Pointer("/format-specific/data/data-file"));
  for (const nlohmann::json& bitmap : described.value("dirty-bitmaps", nlohmann::json::array())) {
    const std::string name = bitmap.value("name", "");
    const bool consistent = !bitmap.value("inconsistent", false);
    const bool recording = bitmap.value("recording", false);
    const bool empty = bitmap.value("count", std::int64_t{1}) == 0;
    node.bitmaps.push_back({name, consistent && recording, empty});
    if (consistent && !recording && !empty) node.anchors.insert(name);
  }
  return node;
}

}  // namespace

const BlockNode* node_of_source(const BlockNodes& nodes, const std::string& index) {
  const std::string stem = "libvirt-" + index;
  const BlockNode* top = nullptr;
  std::ptrdiff_t known = 0;
  for (const char* layer : kNodeLayers) {
    const auto found = nodes.find(stem + layer);
    if (found != nodes.end() && known++ == 0) top = &found->second;
  }
  const auto is_layer = [&](const auto& node) { return node.first.starts_with(stem + "-"); };
  return std::count_if(nodes.begin(), nodes.end(), is_layer) == known ? top : nullptr;
}

Result<nlohmann::json> Monitor::exchange(const std::string& command,
                                         const nlohmann::json& arguments, int fd) const {
  nlohmann::json request = {{"execute", command}};
  if (!arguments.empty()) request["arguments"] = arguments;
  const std::string text = request.dump();
  char* received = nullptr;
  const int sent = session_.call("virDomainQemuMonitorCommand", [&] {
    return fd < 0 ? virDomainQemuMonitorCommand(domain_, text.c_str(), &received, 0)
                  : virDomainQemuMonitorCommandWithFiles(domain_, text.c_str(), 1, &fd, nullptr,
                                                         nullptr, &received, 0);
  });
  const libvirt::Text owned(received);
  if (sent < 0) return libvirt::last_error("cannot send " + command + " to QEMU");
  nlohmann::json reply = nlohmann::json::parse(received, nullptr, false);
  if (!reply.is_object()) return Error{"QEMU sent an invalid reply to " + command};
  return reply;
}

Result<nlohmann::json> Monitor::run(const std::string& command, const nlohmann::json& arguments,
                                    int fd) const {
  const auto reply = exchange(command, arguments, fd);
  if (!reply) return reply.error();
  if (reply.value().contains("return")) return reply.value().at("return");
  return Error{"QEMU rejected " + command + ": " +
               reply.value().value("error", nlohmann::json()).dump()};
}

Result<bool> Monitor::attempt(const std::string& command, const nlohmann::json& arguments) const {
  const auto reply = exchange(command, arguments, -1);
  if (!reply) return reply.error();
  return reply.value().contains("return");
}

Result<BlockNodes> Monitor::block_nodes() const {
  const auto reply = run("query-named-block-nodes", {{"flat", true}});
  if (!reply) return reply.error();
  BlockNodes nodes;
  try {
    for (const nlohmann::json& described : reply.value()) {
      const BlockNode node = read_block_node(described);
      nodes.emplace(node.name, node);
    }
  } catch (const nlohmann::json::exception& error) {
    return Error{error.what()}.in("QEMU sent an invalid list of block nodes");
  }
  return nodes;
}

}  // namespace clusterd::block
