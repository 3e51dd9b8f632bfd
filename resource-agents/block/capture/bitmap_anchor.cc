#include "resource-agents/block/capture/bitmap_anchor.h"

#include <fmt/core.h>
#include <sys/stat.h>

#include <algorithm>
#include <bit>
#include <utility>

#include "clusterd/base/digest.h"
#include "resource-agents/block/capture/stopped_changes.h"

namespace clusterd::block {
namespace {

// QEMU's tools show the content of a bitmap only over NBD, where a marked block appears as a hole.
Result<bool> has_marked_block(const JobContext& context, const DiskServer& server,
                              const std::string& bitmap) {
  DiskImage served = server.as_image();
  served.options["x-dirty-bitmap"] = "qemu:dirty-bitmap:" + bitmap;
  const auto extents = query_qemu_img(context, served, "map", {served.name()});
  if (!extents) return extents.error();
  return std::any_of(extents.value().begin(), extents.value().end(), [](const auto& extent) {
    return extent.is_object() && !extent.value("data", true);
  });
}

bool examine_regular_file(const std::string& file, struct stat& status) {
  const ActingAs acting(stand_in_for_root(file));
  return ::stat(file.c_str(), &status) == 0 && S_ISREG(status.st_mode);
}

bool has_modification_time(const std::string& file) {
  struct stat status {};
  return file.starts_with('/') && examine_regular_file(file, status);
}

}  // namespace

Result<std::vector<std::string>> find_backing_files(const JobContext& context, DiskImage layer) {
  std::vector<std::string> files;
  while (layer.options.contains("backing")) {
    layer.options = nlohmann::json(layer.options.at("backing"));
    if (layer.options.is_null()) return files;
    files.push_back(layer.options.at("file").value("filename", ""));
  }
  if (layer.options.at("driver") != "qcow2") return files;
  const auto chain =
      query_qemu_img(context, layer, "info", {"--force-share", "--backing-chain", layer.name()});
  if (!chain) return chain.error();
  for (const nlohmann::json& image : chain.value()) {
    if (!image.contains("full-backing-filename")) break;
    files.push_back(image.value("full-backing-filename", ""));
  }
  return files;
}

std::uint64_t bitmap_granularity(const std::string& bitmap, std::uint64_t size) {
  constexpr std::uint64_t kFinest = 4096;
  constexpr std::uint64_t kMaxBits = 1U << 27;
  if (!bitmap.starts_with(kReplicationBitmapPrefix)) return kAnchorGranularity;
  return std::clamp(std::bit_ceil((size + kMaxBits - 1) / kMaxBits), kFinest, kAnchorGranularity);
}

std::string digest_backing_files(const std::vector<std::string>& files) {
  std::string text;
  for (const std::string& file : files) {
    struct stat status {};
    if (!file.starts_with('/')) {
      text += "network;";  // QEMU and libvirt spell these names differently
    } else if (!examine_regular_file(file, status)) {
      text += file + ";";
    } else {
      text +=
          fmt::format("{} {}.{};", status.st_size, status.st_mtim.tv_sec, status.st_mtim.tv_nsec);
    }
  }
  return fmt::format("{:016x}", digest_of(text).value);
}

std::string anchor_name(const BlockNode& node, const std::string& bitmap) {
  return bitmap + "#" + node.backing_digest;
}

void require_anchors(BlockNode& node) {
  for (DirtyBitmap& bitmap : node.bitmaps) {
    if (!node.anchors.contains(anchor_name(node, bitmap.name))) bitmap.usable = false;
  }
}

// Nothing shows whether any other backing image has changed while QEMU did not have it open.
bool has_persistent_bitmaps(const BlockNode& node) {
  return node.stores_bitmaps && std::ranges::all_of(node.backing_files, has_modification_time);
}

Status add_anchored_bitmap(const Monitor& monitor, const BlockNode& node, const std::string& bitmap,
                           const std::string& helper, const nlohmann::json& earlier) {
  using nlohmann::json;
  const bool persistent = has_persistent_bitmaps(node);
  const auto add = [&](const std::string& name, bool disabled) {
    return json{
        {"type", "block-dirty-bitmap-add"},
        {"data",
         {{"node", node.name},
          {"name", name},
          {"granularity", disabled ? kAnchorGranularity : bitmap_granularity(name, node.size)},
          {"persistent", persistent},
          {"disabled", disabled}}}};
  };
  const std::string anchor = anchor_name(node, bitmap);
  const json mark = {{"node", helper}, {"name", "end"}};
  const auto merge = [&](const std::string& target, const json& sources) {
    return json{{"type", "block-dirty-bitmap-merge"},
                {"data", {{"node", node.name}, {"target", target}, {"bitmaps", sources}}}};
  };
  json actions =
      json::array({add(bitmap, false), add(anchor, true), merge(anchor, json::array({mark}))});
  if (!earlier.empty()) actions.push_back(merge(bitmap, earlier));
  const std::string write = fmt::format("qemu-io {} \"write -q {} 1\"", helper,
                                        std::max<std::uint64_t>(node.size, 1) - 1);
  // No command marks a block. A node that has the disk's size and stores nothing takes a write.
  const std::vector<std::pair<std::string, json>> commands = {
      {"blockdev-add", json{{"driver", "null-co"}, {"node-name", helper}, {"size", node.size}}},
      {"block-dirty-bitmap-add",
       json{{"node", helper}, {"name", "end"}, {"granularity", kAnchorGranularity}}},
      {"human-monitor-command", json{{"command-line", write}}},
      {"transaction", json{{"actions", actions}}}};
  for (const auto& [command, arguments] : commands) {
    if (command == "human-monitor-command") {
      // If QEMU lacks the command, the anchor stays empty and the next capture reads everything.
      if (const auto sent = monitor.attempt(command, arguments); !sent) return sent.error();
    } else if (const auto done = monitor.run(command, arguments); !done) {
      return done.error();
    }
  }
  return ok_status();
}

Result<BlockNode> inspect_tracked_image(const JobContext& context, DiskImage image,
                                        const std::string& prefix, const ChangeRecord& record) {
  const auto inspected = inspect_image(context, image);
  const auto files = inspected ? find_backing_files(context, image) : inspected.error();
  if (!files) return files.error();
  BlockNode node = inspected.value();
  node.backing_files = files.value();
  node.backing_digest = digest_backing_files(node.backing_files);
  std::vector<std::string> candidates;
  std::vector<std::string> arguments{"--read-only"};
  for (const DirtyBitmap& bitmap : node.bitmaps) {
    const std::string anchor = anchor_name(node, bitmap.name);
    if (!bitmap.usable || !anchor.starts_with(prefix) || !node.anchors.contains(anchor)) continue;
    candidates.push_back(anchor);
    arguments.push_back("--bitmap=" + anchor);
  }
  node.anchors.clear();
  if (!candidates.empty()) {
    image.options["force-share"] = true;
    const auto server = DiskServer::start(context, image, arguments);
    if (!server) return server.error();
    for (const std::string& anchor : candidates) {
      const auto marked = has_marked_block(context, server.value(), anchor);
      if (!marked) return marked.error();
      if (marked.value()) node.anchors.insert(anchor);
    }
  }
  require_anchors(node);
  if (const DiskChanges* changes = proven_changes(record, image)) add_bitmaps(node, *changes);
  return node;
}

}  // namespace clusterd::block
