// Creates corosync.conf, and changes its list of nodes. Comments and other settings are preserved.
// The voters are in `nodelist`, and the satellites in `satellites`, which Corosync ignores.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/cluster/satellite.h"

namespace clusterd::corosync {

struct CorosyncNode {
  std::string name;
  std::vector<std::string> addresses;  // one for each link
  std::uint32_t id = 0;
  NodeKind kind = NodeKind::voter;
};

class CorosyncConf {
 public:
  // Accepts any text. Text that is not a configuration has no values and no nodes.
  explicit CorosyncConf(const std::string& text = "");

  // Returns a configuration in which `nodes` are the voters; their ids are ignored. Without
  // `token_ms`, the timeouts are those of the examples in etc/corosync. `qnetd` is the address of a
  // quorum device, if any.
  [[nodiscard]] static CorosyncConf create(const std::string& cluster,
                                           const std::vector<CorosyncNode>& nodes,
                                           std::optional<std::uint64_t> token_ms,
                                           const std::string& qnetd = "");

  // Reads /etc/corosync/corosync.conf. A file that cannot be read counts as empty.
  [[nodiscard]] static CorosyncConf of_this_host();

  [[nodiscard]] std::string text() const;
  // Returns the value at a path such as "totem.cluster_name", or an empty string.
  [[nodiscard]] std::string value(const std::string& path) const;
  // These return the nodes in the order of the file. all_nodes() begins with the voters.
  [[nodiscard]] std::vector<CorosyncNode> voters() const;
  [[nodiscard]] std::vector<CorosyncNode> satellites() const;
  [[nodiscard]] std::vector<CorosyncNode> all_nodes() const;
  // Returns the voter or the satellite with this name.
  [[nodiscard]] std::optional<CorosyncNode> node(const std::string& name) const;
  [[nodiscard]] bool has_qdevice() const { return !value("quorum.device.model").empty(); }
  // Returns the line that makes a quorum device favor the only current copy of a mirror.
  [[nodiscard]] static std::string mirror_heuristic();
  // Returns whether the quorum device runs that heuristic.
  [[nodiscard]] bool tests_mirrors() const;
  // Returns whether the file is empty, or is the one-node example that Debian installs.
  [[nodiscard]] bool is_unconfigured() const;
  // Returns whether there are voters, and each node of either kind has a name, an id and an
  // address.
  [[nodiscard]] bool lists_nodes() const;

  // These return a copy in which the node is present or absent, and `two_node` matches the number
  // of voters. A node receives its former id, whichever kind it had, or else one never used. A node
  // that is already listed keeps its kind. Precondition: lists_nodes().
  [[nodiscard]] CorosyncConf with_node(const CorosyncNode& added) const;
  [[nodiscard]] CorosyncConf without_node(const std::string& name) const;

 private:
  struct Line {
    std::string text;
    std::string path;  // of the key, or of the section followed by '{' or '}'; empty for comments
    std::string value;
  };

  // Returns the index of the first line with `path` at or after `from`, or the number of lines.
  [[nodiscard]] std::size_t find(const std::string& path, std::size_t from = 0) const;
  [[nodiscard]] std::vector<CorosyncNode> nodes_of(NodeKind kind) const;
  [[nodiscard]] CorosyncConf replace(std::size_t from, std::size_t count,
                                     const std::string& with) const;
  [[nodiscard]] CorosyncConf with_quorum_key(const std::string& key, const std::string& to) const;
  [[nodiscard]] CorosyncConf with_matching_quorum() const;

  std::vector<Line> lines_;
  bool closes_all_sections_ = true;
};

}  // namespace clusterd::corosync
