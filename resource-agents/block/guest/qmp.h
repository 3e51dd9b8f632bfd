// Sends commands to QEMU's monitor through libvirt, which then marks the domain as tainted.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <nlohmann/json.hpp>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/data/capture_plan.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::block {

struct BlockNode {
  std::string name;
  std::uint64_t size = 0;  // bytes that the guest sees
  bool stores_bitmaps = false;
  std::vector<DirtyBitmap> bitmaps;
  std::string file{};  // the name under which QEMU has opened the node
  // These three are for bitmap_anchor.h.
  std::set<std::string> anchors{};  // the consistent, disabled bitmaps not known to be empty
  std::vector<std::string> backing_files{};
  std::string backing_digest{};
  bool is_corrupt = false;  // QEMU opens it only for reading; set by inspect_image()
  // inspect_image() also sets these two.
  std::string backing_name{};         // as the header has it
  std::set<std::string> snapshots{};  // the names of the internal ones
};
using BlockNodes = std::map<std::string, BlockNode>;  // by name

// How the names of the nodes of one image end, from the top. Only the last node always exists:
// since libvirt 10, a raw image has no format node.
inline constexpr std::array kNodeLayers{"-format", "-slice-sto", "-storage"};

// Returns the top node of the source that has this `index` in libvirt's XML. Returns null if there
// is none, or if the source has an unknown layer, below which the data may not be the guest's.
[[nodiscard]] const BlockNode* node_of_source(const BlockNodes& nodes, const std::string& index);

class Monitor {
 public:
  // Both must outlive the monitor.
  Monitor(libvirt::Session& session, virDomainPtr domain) : session_(session), domain_(domain) {}

  // Returns the command's value, and fails if libvirt or QEMU does. QEMU receives a duplicate of
  // `fd` with the command, unless it is negative.
  [[nodiscard]] Result<nlohmann::json> run(const std::string& command,
                                           const nlohmann::json& arguments, int fd = -1) const;
  // Like run(), but returns false if QEMU rejects the command, and true if it succeeds.
  [[nodiscard]] Result<bool> attempt(const std::string& command,
                                     const nlohmann::json& arguments) const;
  [[nodiscard]] Result<BlockNodes> block_nodes() const;

 private:
  [[nodiscard]] Result<nlohmann::json> exchange(const std::string& command,
                                                const nlohmann::json& arguments, int fd) const;

  libvirt::Session& session_;
  virDomainPtr domain_;
};

}  // namespace clusterd::block
