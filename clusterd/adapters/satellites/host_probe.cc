#include "clusterd/adapters/satellites/host_probe.h"

#include "clusterd/adapters/corosync/sealed_datagram.h"
#include "clusterd/base/serialize.h"

namespace clusterd::satellites {

std::vector<std::string> host_probe_keys(std::span<const std::string> secrets) {
  std::vector<std::string> keys;
  for (const std::string& secret : secrets) {
    keys.push_back(corosync::derive_key(secret, "clusterd satellite probe"));
  }
  return keys;
}

std::string seal_host_probe(const HostProbe& probe, std::string_view key) {
  return corosync::seal_datagram(to_bytes(probe), key);
}

std::optional<OpenedProbe> open_host_probe(std::string_view datagram,
                                           std::span<const std::string> keys) {
  for (const std::string& key : keys) {
    const auto body = corosync::open_datagram(datagram, key);
    if (!body) continue;
    OpenedProbe opened{{}, key};
    Reader reader(*body);  // a later version may append members
    reader.read(opened.probe);
    if (reader.ok()) return opened;
  }
  return std::nullopt;
}

}  // namespace clusterd::satellites
