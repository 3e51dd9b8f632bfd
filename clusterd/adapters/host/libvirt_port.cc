#include "clusterd/adapters/host/libvirt_port.h"

#include <unistd.h>

#include <cstdlib>
#include <fstream>
#include <sstream>

#include "clusterd/base/text.h"
#include "clusterd/os/settings_file.h"
#include "clusterd/os/tool.h"

namespace clusterd::host {
namespace {

// The filter admits 256 connections, and clusterd's worker threads open fewer than that.
constexpr unsigned long kRequiredClients = 512;

Result<std::string> list_with_nft(const std::string& what) {
  const auto nft =
      run_tool({"/usr/sbin/nft", "list " + what}, Duration(5000), ToolStderr::captured);
  if (!nft) return nft.error();
  if (!nft.value().succeeded) return Error{last_lines(nft.value().output, 300)};
  return nft.value().output;
}

}  // namespace

bool has_modular_libvirt(const std::string& run) {
  return ::access((run + "/libvirt/virtqemud-sock").c_str(), F_OK) == 0;
}

bool is_libvirt_port_open() {
  for (const char* path : {"/proc/net/tcp", "/proc/net/tcp6"}) {
    std::ifstream sockets(path);
    for (std::string line; std::getline(sockets, line);) {
      std::string slot;
      std::string local;
      std::string remote;
      std::string state;
      std::istringstream(line) >> slot >> local >> remote >> state;
      if (local.ends_with(":4082") && state == "0A") return true;  // 16514, listening
    }
  }
  return false;
}

Result<std::optional<std::set<std::string>>> read_admitted_nodes() {
  using Nodes = std::optional<std::set<std::string>>;
  const std::string table = "table inet clusterd_libvirt";
  const auto tables = list_with_nft("tables");
  if (!tables) return tables.error();
  if (tables.value().find(table + "\n") == std::string::npos) return Nodes();
  const auto rules = list_with_nft(table);
  if (!rules) return rules.error();
  std::set<std::string> nodes;
  std::set<std::string> missing{"limit", "others", "port"};
  std::istringstream text(rules.value());
  // The comments are the only quoted strings.
  for (std::string comment; std::getline(text, comment, '"') && std::getline(text, comment, '"');) {
    if (comment.starts_with("node ")) nodes.insert(comment.substr(comment.find(' ') + 1));
    missing.erase(comment);
  }
  return missing.empty() ? Nodes(nodes) : Nodes();
}

std::optional<std::string> shared_client_limit(const std::string& settings) {
  auto keys = read_keys(settings);
  const auto is_low = [&](const char* key, const char* otherwise) {
    const std::string value = keys.contains(key) ? keys[key] : otherwise;
    return std::strtoul(value.c_str(), nullptr, 10) < kRequiredClients;
  };
  if (is_low("max_clients", "5000")) return "max_clients";
  // A TLS connection counts as anonymous only if SASL is to authenticate it.
  if (keys["auth_tls"].starts_with("sasl") && is_low("max_anonymous_clients", "20")) {
    return "max_anonymous_clients";
  }
  return std::nullopt;
}

}  // namespace clusterd::host
