#include "clusterd/adapters/corosync/corosync_conf.h"

#include <fmt/core.h>

#include <algorithm>
#include <charconv>
#include <fstream>
#include <sstream>

#include "clusterd/adapters/corosync/corosync_settings.h"
#include "clusterd/base/text.h"

namespace clusterd::corosync {
namespace {

// The cluster state keeps the id and the name of a removed node. This comment, which continues with
// "ID NAME", ensures that the two are only ever used together.
constexpr std::string_view kRetiredNodeId = "# Reserved nodeid of a removed node: ";

// Corosync removes a node after 2.2 token timeouts. That must be twice the engine's
// kSuspensionThreshold, also after the cluster has shrunk to two nodes
// (docs/design/links.md#corosyncs-timeouts).
constexpr std::uint64_t kTokenMs = 1500;
constexpr std::uint64_t kTwoNodeTokenMs = 3000;  // Corosync's default
// The value of Proxmox VE 9.2. Corosync's own 650 ms would take 45 s to remove one of 32 nodes.
constexpr std::uint64_t kTokenCoefficientMs = 125;

std::uint32_t parse_corosync_id(std::string_view text) {
  std::uint32_t id = 0;
  return std::from_chars(text.data(), text.data() + text.size(), id).ec == std::errc{} ? id : 0;
}

// Returns the top-level section that lists the nodes of this kind.
std::string section_listing(NodeKind kind) {
  return kind == NodeKind::voter ? "nodelist" : "satellites";
}

std::string corosync_node_section(const CorosyncNode& node, std::size_t id) {
  std::string text =
      fmt::format("    node {{\n        nodeid: {}\n        name: {}\n", id, node.name);
  for (std::size_t link = 0; link < node.addresses.size(); ++link) {
    text += fmt::format("        ring{}_addr: {}\n", link, node.addresses[link]);
  }
  return text + "    }\n";
}

}  // namespace

CorosyncConf::CorosyncConf(const std::string& text) {
  std::istringstream stream(text);
  std::vector<std::string> sections;
  for (Line line; std::getline(stream, line.text); line = {}) {
    const std::string content = trimmed(line.text);
    const std::size_t colon = content.find(':');
    if (content.starts_with('#')) {
      if (content.starts_with(kRetiredNodeId)) line.value = content.substr(kRetiredNodeId.size());
    } else if (content.ends_with('{')) {
      sections.push_back(trimmed(content.substr(0, content.size() - 1)));
      line.path = joined(sections, ".") + "{";
    } else if (content == "}" && !sections.empty()) {
      line.path = joined(sections, ".") + "}";
      sections.pop_back();
    } else if (colon != content.npos) {
      line.path = joined(sections, ".") + "." + trimmed(content.substr(0, colon));
      line.value = trimmed(content.substr(colon + 1));
    }
    lines_.push_back(line);
  }
  closes_all_sections_ = sections.empty();
}

CorosyncConf CorosyncConf::create(const std::string& cluster,
                                  const std::vector<CorosyncNode>& nodes,
                                  std::optional<std::uint64_t> token_ms, const std::string& qnetd) {
  std::string list;
  for (std::size_t i = 0; i < nodes.size(); ++i) list += corosync_node_section(nodes[i], i + 1);
  // Corosync adds token_coefficient only from the third node on.
  const std::uint64_t token = token_ms.value_or(nodes.size() > 2 ? kTokenMs : kTwoNodeTokenMs);
  std::string device;
  if (!qnetd.empty()) {
    // With this timeout, the device detects a failed node before Corosync has removed it.
    const std::uint64_t effective =
        token + kTokenCoefficientMs * (std::max<std::size_t>(nodes.size(), 2) - 2);
    device = fmt::format(
        "    device {{\n        model: net\n        votes: 1\n        timeout: {}\n"
        "        heuristics {{\n            mode: sync\n            {}\n        }}\n"
        "        net {{\n            host: {}\n            algorithm: ffsplit\n"
        "            tls: required\n        }}\n    }}\n",
        effective * 3 / 2, mirror_heuristic(), qnetd);
  }
  const std::string text = fmt::format(
      "# Written by `clusterctl cluster setup`. Keep this file identical on all nodes.\n"
      "totem {{\n    version: 2\n    cluster_name: {}\n    transport: knet\n"
      "    crypto_cipher: aes256\n    crypto_hash: sha256\n"
      "    token: {}\n    token_coefficient: {}\n}}\n"
      "nodelist {{\n{}}}\n"
      "quorum {{\n    provider: corosync_votequorum\n{}}}\n"
      "logging {{\n    to_syslog: yes\n    timestamp: hires\n}}\n",
      cluster, token, kTokenCoefficientMs, list, device);
  return CorosyncConf(text).with_matching_quorum();
}

CorosyncConf CorosyncConf::of_this_host() {
  std::ifstream file("/etc/corosync/corosync.conf");
  std::ostringstream text;
  text << file.rdbuf();
  return CorosyncConf(text.str());
}

std::string CorosyncConf::text() const {
  std::string text;
  for (const Line& line : lines_) text += line.text + "\n";
  return text;
}

std::string CorosyncConf::value(const std::string& path) const {
  const std::size_t at = find(path);
  return at < lines_.size() ? lines_[at].value : "";
}

std::vector<CorosyncNode> CorosyncConf::nodes_of(NodeKind kind) const {
  const std::string path = section_listing(kind) + ".node";
  std::vector<CorosyncNode> all;
  for (const Line& line : lines_) {
    if (!line.path.starts_with(path)) continue;
    const std::string_view rest = std::string_view(line.path).substr(path.size());
    if (rest == "{") all.emplace_back().kind = kind;
    if (all.empty()) continue;
    if (rest == ".name") all.back().name = line.value;
    if (rest == ".nodeid") all.back().id = parse_corosync_id(line.value);
    if (rest.starts_with(".ring")) all.back().addresses.push_back(line.value);
  }
  return all;
}

std::vector<CorosyncNode> CorosyncConf::voters() const {
  return nodes_of(NodeKind::voter);
}

std::vector<CorosyncNode> CorosyncConf::satellites() const {
  return nodes_of(NodeKind::satellite);
}

std::vector<CorosyncNode> CorosyncConf::all_nodes() const {
  std::vector<CorosyncNode> all = voters();
  for (CorosyncNode& satellite : satellites()) all.push_back(std::move(satellite));
  return all;
}

std::optional<CorosyncNode> CorosyncConf::node(const std::string& name) const {
  for (const CorosyncNode& listed : all_nodes()) {
    if (listed.name == name) return listed;
  }
  return std::nullopt;
}

std::string CorosyncConf::mirror_heuristic() {
  return fmt::format("exec_mirrors: /usr/bin/test ! -e /run/clusterd/{}", kYieldFile);
}

bool CorosyncConf::tests_mirrors() const {
  const std::string mode = value("quorum.device.heuristics.mode");
  return (mode == "sync" || mode == "on") &&
         value("quorum.device.heuristics.exec_mirrors").ends_with(kYieldFile);
}

bool CorosyncConf::is_unconfigured() const {
  return trimmed(text()).empty() ||
         (value("totem.cluster_name") == "debian" && voters().size() == 1 &&
          value("nodelist.node.ring0_addr") == "127.0.0.1");
}

bool CorosyncConf::lists_nodes() const {
  const auto all = all_nodes();
  const auto is_complete = [](const CorosyncNode& listed) {
    return is_name(listed.name) && listed.id != 0 && !listed.addresses.empty();
  };
  return !voters().empty() && !is_unconfigured() &&
         std::all_of(all.begin(), all.end(), is_complete) && find("nodelist}") < lines_.size() &&
         find("quorum}") < lines_.size() && closes_all_sections_;
}

CorosyncConf CorosyncConf::with_node(const CorosyncNode& added) const {
  if (node(added.name)) return *this;
  const std::string section = section_listing(added.kind);
  const std::size_t end = find(section + "}");
  if (end == lines_.size()) return CorosyncConf(text() + section + " {\n}\n").with_node(added);
  std::size_t highest = 0;
  for (const CorosyncNode& listed : all_nodes())
    highest = std::max<std::size_t>(highest, listed.id);
  for (std::size_t i = 0; i < lines_.size(); ++i) {
    const Line& line = lines_[i];
    if (!line.path.empty()) continue;
    const std::size_t reserved = parse_corosync_id(line.value);
    highest = std::max(highest, reserved);
    if (!line.value.ends_with(" " + added.name)) continue;
    const std::string entry = corosync_node_section(added, reserved);
    if (find(section + "{") < i && i < end) return replace(i, 1, entry).with_matching_quorum();
    // The node had the other kind.
    const CorosyncConf released = replace(i, 1, "");
    return released.replace(released.find(section + "}"), 0, entry).with_matching_quorum();
  }
  return replace(end, 0, corosync_node_section(added, highest + 1)).with_matching_quorum();
}

CorosyncConf CorosyncConf::without_node(const std::string& name) const {
  const auto removed = node(name);
  if (!removed) return *this;
  const std::string path = section_listing(removed->kind) + ".node";
  std::size_t begin = 0;
  std::size_t end = 0;
  for (const CorosyncNode& listed : nodes_of(removed->kind)) {
    begin = find(path + "{", end);
    end = find(path + "}", begin) + 1;
    if (listed.name == name) break;
  }
  return replace(begin, end - begin,
                 fmt::format("    {}{} {}\n", kRetiredNodeId, removed->id, name))
      .with_matching_quorum();
}

std::size_t CorosyncConf::find(const std::string& path, std::size_t from) const {
  while (from < lines_.size() && lines_[from].path != path) ++from;
  return from;
}

CorosyncConf CorosyncConf::replace(std::size_t from, std::size_t count,
                                   const std::string& with) const {
  std::string text;
  for (std::size_t i = 0; i < lines_.size(); ++i) {
    if (i == from) text += with;
    if (i < from || i >= from + count) text += lines_[i].text + "\n";
  }
  return CorosyncConf(text);
}

CorosyncConf CorosyncConf::with_quorum_key(const std::string& key, const std::string& to) const {
  const std::string line = fmt::format("    {}: {}\n", key, to);
  const std::size_t at = find("quorum." + key);
  return at < lines_.size() ? replace(at, 1, line) : replace(find("quorum}"), 0, line);
}

CorosyncConf CorosyncConf::with_matching_quorum() const {
  const bool two_node = voters().size() == 2 && !has_qdevice();
  if (!two_node && value("quorum.two_node") != "1") return *this;
  // A reload keeps the old value of a key that is missing from the file, so "0" is written.
  const CorosyncConf conf = with_quorum_key("two_node", two_node ? "1" : "0");
  // Corosync reads wait_for_all only when it starts. Without the key, it follows two_node.
  return conf.replace(conf.find("quorum.wait_for_all"), 1, "");
}

}  // namespace clusterd::corosync
