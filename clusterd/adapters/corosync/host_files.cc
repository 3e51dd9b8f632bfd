#include "clusterd/adapters/corosync/host_files.h"

#include <fmt/core.h>

#include <charconv>
#include <set>

#include "clusterd/adapters/corosync/knet_links.h"
#include "clusterd/base/text.h"
#include "clusterd/model/limits.h"
#include "clusterd/os/file.h"

namespace clusterd::corosync {
namespace {

constexpr const char* kConfFile = "/etc/corosync/corosync.conf";
constexpr const char* kAuthkeyFile = "/etc/corosync/authkey";

// Returns 0 unless the whole text is a number of this type.
template <class Number>
Number number_or_zero(std::string_view text) {
  Number number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  return error == std::errc{} && end == text.data() + text.size() ? number : Number{0};
}

// Returns the listing with canonical addresses. `taken` has the values of the other nodes.
Result<SatelliteListing> check_listing(const CorosyncNode& node, std::set<std::string>& taken) {
  if (!is_name(node.name)) return Error{"it needs a valid name"};
  if (node.id == 0) return Error{"it needs a nodeid above 0"};
  if (node.addresses.empty() || node.addresses.size() > kMaxSatelliteAddresses) {
    return Error{fmt::format("it needs 1 to {} addresses", kMaxSatelliteAddresses)};
  }
  SatelliteListing listing{node.name, {}};
  std::vector<std::string> values{"name " + node.name, fmt::format("nodeid {}", node.id)};
  for (const std::string& text : node.addresses) {
    listing.addresses.push_back(numeric_address(socket_address(text, 0)));
    if (listing.addresses.back().empty()) {
      return Error{fmt::format("\"{}\" is not an IP address", sanitize_line(text))};
    }
    values.push_back("address " + listing.addresses.back());
  }
  for (const std::string& value : values) {
    if (!taken.insert(value).second) return Error{"its " + value + " is used twice"};
  }
  return listing;
}

}  // namespace

Result<std::optional<NodeId>> read_satellite_id() {
  const auto text = read_file(kSatelliteIdFile);
  if (!text) return text.error();
  if (!text.value()) return std::optional<NodeId>();
  const auto id = number_or_zero<std::uint32_t>(trimmed(*text.value()));
  if (id == 0) return Error{fmt::format("{} does not contain a node id", kSatelliteIdFile)};
  return std::optional(NodeId(id));
}

Result<SatelliteSection> satellite_section(const CorosyncConf& conf) {
  SatelliteSection section;
  if (const std::string port = conf.value("satellites.port"); !port.empty()) {
    section.port = number_or_zero<std::uint16_t>(port);
    if (section.port == 0) return Error{"satellites.port must be a number from 1 to 65535"};
  }
  std::set<std::string> taken;
  for (const CorosyncNode& voter : conf.voters()) {
    taken.insert({"name " + voter.name, fmt::format("nodeid {}", voter.id)});
    for (const std::string& address : voter.addresses) taken.insert("address " + address);
  }
  for (const CorosyncNode& node : conf.satellites()) {
    const auto listing = check_listing(node, taken);
    if (!listing) {
      return listing.error().in(fmt::format("satellite {} (\"{}\")", section.satellites.size() + 1,
                                            sanitize_line(node.name)));
    }
    section.satellites[NodeId(node.id)] = listing.value();
  }
  if (!section.satellites.empty() && !conf.lists_nodes()) {
    return Error{"every node needs a nodeid, a name and an address, and every section an end"};
  }
  if (section.satellites.size() <= limits::kNodes) return section;
  return Error{fmt::format("a cluster has at most {} nodes", limits::kNodes)};
}

Result<std::string> read_corosync_conf_text() {
  const auto text = read_file(kConfFile);
  if (!text) return text.error();
  return text.value().value_or("");
}

Result<CorosyncConf> read_corosync_conf() {
  const auto text = read_corosync_conf_text();
  if (!text) return text.error();
  return CorosyncConf(text.value());
}

Result<SatelliteSection> read_satellite_section() {
  const auto conf = read_corosync_conf();
  if (!conf) return conf.error();
  auto section = satellite_section(conf.value());
  return section ? std::move(section) : section.error().in(kConfFile);
}

Error unlisted_satellite(NodeId self) {
  return {fmt::format("{} lists no satellite with the nodeid {}, which {} contains", kConfFile,
                      self.value, kSatelliteIdFile)};
}

Result<std::string> read_authkey() {
  auto key = read_file(kAuthkeyFile);
  if (!key) return key.error();
  if (key.value().value_or("").empty()) {
    return Error{fmt::format("Corosync's key {} is missing", kAuthkeyFile)};
  }
  return *std::move(key).value();
}

Result<std::vector<std::string>> read_alternative_keys() {
  std::vector<std::string> keys;
  for (const char* suffix : {".next", ".previous"}) {
    const auto key = read_file(std::string(kAuthkeyFile) + suffix);
    if (!key) return key.error();
    if (!key.value().value_or("").empty()) keys.push_back(*key.value());
  }
  return keys;
}

Result<std::vector<std::string>> read_accepted_keys() {
  const auto current = read_authkey();
  if (!current) return current.error();
  const auto others = read_alternative_keys();
  if (!others) return others;
  std::vector<std::string> keys{current.value()};
  keys.insert(keys.end(), others.value().begin(), others.value().end());
  return keys;
}

}  // namespace clusterd::corosync
