#include "resource-agents/readiness/host_checks.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <net/if.h>
#include <netdb.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <memory>
#include <optional>
#include <set>
#include <sstream>
#include <system_error>

#include "clusterd/domain/values.h"
#include "clusterd/os/descriptor.h"
#include "resource-agents/readiness/open_vswitch.h"
#include "resource-agents/readiness/path_checks.h"

namespace clusterd::readiness {
namespace {

std::vector<std::string> split_list(const std::string& text, char separator) {
  std::vector<std::string> items;
  std::istringstream stream(text);
  for (std::string item; std::getline(stream, item, separator);) items.push_back(item);
  return items;
}

using Addresses = std::unique_ptr<addrinfo, decltype(&::freeaddrinfo)>;

Addresses resolve_stream(const std::string& host, const std::string& port) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (::getaddrinfo(host.c_str(), port.c_str(), &hints, &found) != 0) found = nullptr;
  return {found, &::freeaddrinfo};
}

// Connects to several addresses at once, so that one dead server does not hide the others.
class Connections {
 public:
  void add(const std::string& host, const std::string& port) {
    const Addresses addresses = resolve_stream(host, port);
    if (!addresses) undecided_ = "cannot resolve " + host;
    for (const addrinfo* at = addresses.get(); at != nullptr; at = at->ai_next) {
      Descriptor socket(::socket(at->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
      if (!socket) {
        undecided_ = "cannot create a socket";
      } else if (::connect(socket.get(), at->ai_addr, at->ai_addrlen) == 0 ||
                 errno == EINPROGRESS) {
        pending_.push_back({socket.get(), POLLOUT, 0});
        sockets_.push_back(std::move(socket));
      } else {
        error_ = errno;
      }
    }
  }

  ResourceResult wait() {
    constexpr int kTimeoutMs = 2000;
    while (!pending_.empty()) {
      if (::poll(pending_.data(), pending_.size(), kTimeoutMs) <= 0) return {CheckCause::timeout};
      for (const pollfd& one : pending_) {
        socklen_t size = sizeof error_;
        if (one.revents == 0) continue;
        if (::getsockopt(one.fd, SOL_SOCKET, SO_ERROR, &error_, &size) == 0 && error_ == 0)
          return {};
      }
      std::erase_if(pending_, [](const pollfd& one) { return one.revents != 0; });
    }
    if (!undecided_.empty()) return {CheckCause::undetermined, undecided_};
    if (error_ == 0) return {CheckCause::undetermined, "the XML names no server and port"};
    return {CheckCause::unreachable, std::generic_category().message(error_)};
  }

 private:
  std::vector<Descriptor> sockets_;
  std::vector<pollfd> pending_;
  int error_ = 0;
  std::string undecided_;
};

// Drivers that cannot detect a carrier report "unknown", which therefore counts as up.
bool is_link_down(const std::string& device) {
  const std::string state = read_attribute(device + "/operstate");
  return state == "down" || state == "lowerlayerdown" || state == "dormant" ||
         state == "notpresent";
}

// Returns whether the interface is a network card, or is of a type such as a bond or a VLAN.
bool leads_off_host(const std::string& device) {
  std::ifstream properties(device + "/uevent");
  for (std::string line; std::getline(properties, line);) {
    if (line.starts_with("DEVTYPE=")) return true;
  }
  return ::access((device + "/device").c_str(), F_OK) == 0;
}

// Returns the names in a directory of sysfs, which vanishes together with its interface.
std::set<std::string> sysfs_entries(const std::string& directory) {
  std::set<std::string> names;
  std::error_code error;
  for (std::filesystem::directory_iterator entry(directory, error), end; !error && entry != end;
       entry.increment(error)) {
    names.insert(entry->path().filename());
  }
  return names;
}

// The taps of guests are never uplinks. A veth is one only if the bridge has no better candidate,
// because it may lead to a container, whose working link would hide a failed network card.
std::set<std::string> uplinks_of(const std::string& bridge, const std::string& devices) {
  std::set<std::string> external;
  std::set<std::string> others;
  for (const std::string& name : sysfs_entries(devices + "/" + bridge + "/brif")) {
    const std::string device = devices + "/" + name;
    if (::access((device + "/tun_flags").c_str(), F_OK) == 0) continue;
    (leads_off_host(device) ? external : others).insert(name);
  }
  return external.empty() ? others : external;
}

// Returns the interfaces that carry the frames of one that is not a bridge: the members of a bond,
// the parent of a VLAN, or the bridge at the other end of a veth pair.
std::set<std::string> carriers_of(const std::string& name, const std::string& devices) {
  constexpr std::string_view kLower = "lower_";
  std::set<std::string> carriers;
  if (::access((devices + "/" + name + "/device").c_str(), F_OK) == 0) return carriers;  // a card
  for (const std::string& entry : sysfs_entries(devices + "/" + name)) {
    if (entry.starts_with(kLower)) carriers.insert(entry.substr(kLower.size()));
  }
  const std::string index = read_attribute(devices + "/" + name + "/ifindex");
  const std::string peer = read_attribute(devices + "/" + name + "/iflink");
  if (!carriers.empty() || peer == index) return carriers;
  for (const std::string& other : sysfs_entries(devices)) {
    const std::string device = devices + "/" + other;
    // The index of a peer in another namespace may also be that of an unrelated interface here.
    if (read_attribute(device + "/ifindex") != peer) continue;
    if (read_attribute(device + "/iflink") != index) continue;
    std::error_code not_a_port;
    const auto bridge = std::filesystem::read_symlink(device + "/brport/bridge", not_a_port);
    if (!not_a_port) carriers.insert(bridge.filename());
  }
  return carriers;
}

// The port of a container disappears when the container stops, which is no fault.
bool is_permanent_port(const std::string& name, const std::string& devices) {
  const std::string device = devices + "/" + name;
  if (leads_off_host(device)) return true;
  if (name.starts_with("veth") || name.starts_with("vnet") || name.starts_with("vb-")) return false;
  // A tap that was deleted while the ports were listed has not been recognized as one.
  return ::access(device.c_str(), F_OK) == 0;
}

// Records the uplinks of a bridge in the file `record`. If none is left, returns the recorded ones.
std::string track_uplinks(std::set<std::string> uplinks, const std::string& devices,
                          const std::filesystem::path& record) {
  std::erase_if(uplinks,
                [&](const std::string& name) { return !is_permanent_port(name, devices); });
  std::string recorded = read_attribute(record.string());
  if (uplinks.empty()) return recorded;
  const std::string current = fmt::format("{}", fmt::join(uplinks, ", "));
  if (current != recorded) {
    std::error_code ignored;  // the next check tries again
    std::filesystem::create_directory(record.parent_path(), ignored);
    std::ofstream file(record);
    file << current << "\n";
  }
  return {};
}

// Follows an interface down to the network cards. Its own state is not enough: the taps of guests
// keep a bridge and the VLANs on it up, and a bond without link monitoring is always up. Returns
// nullopt if no path is meant to leave the host. `above` has the interfaces that led here.
std::optional<ResourceResult> trace_uplink(const std::string& name, bool is_bridge,
                                           const std::string& devices, const std::string& records,
                                           std::set<std::string> above = {}) {
  if (!above.insert(name).second) return std::nullopt;
  const std::string device = devices + "/" + name;
  is_bridge = is_bridge || ::access((device + "/brif").c_str(), F_OK) == 0;
  const auto below = is_bridge ? uplinks_of(name, devices) : carriers_of(name, devices);
  if (is_bridge && name.find('/') == std::string::npos) {
    const std::string lost = track_uplinks(below, devices, records + "/" + name);
    if (!lost.empty()) {
      return ResourceResult{CheckCause::no_uplink, name + " has lost its port " + lost};
    }
  }
  bool connected = below.empty() && !is_bridge;
  std::set<std::string> faults;
  for (const std::string& lower : below) {
    const auto result = trace_uplink(lower, false, devices, records, above);
    if (result && result->cause == CheckCause::none) {
      connected = true;
    } else if (result) {
      faults.insert(result->detail);
    }
  }
  if (connected) {
    // A bridge is also down if it is disabled, or if the spanning tree blocks all of its ports.
    if (!is_link_down(device)) return ResourceResult{};
    faults = {"no link on " + name};
  }
  if (faults.empty()) return std::nullopt;
  return ResourceResult{CheckCause::no_uplink, fmt::format("{}", fmt::join(faults, ", "))};
}

// Returns whether a port of a bridge, other than that of a guest or a container, leads off the
// host. Returns nullopt if that depends on what the kernel does not show, such as a tunnel, a patch
// port or a card that DPDK drives.
std::optional<bool> has_uplink(const std::string& bridge, const std::string& devices,
                               const std::string& records) {
  const bool is_native = ::access((devices + "/" + bridge + "/brif").c_str(), F_OK) == 0;
  const auto ports = is_native ? uplinks_of(bridge, devices) : open_vswitch_ports(bridge);
  if (!ports) return std::nullopt;
  std::optional<bool> found = false;
  for (const std::string& name : *ports) {
    const std::string device = devices + "/" + name;
    if (::access(device.c_str(), F_OK) != 0) {
      // Open vSwitch keeps the port of a guest that has crashed.
      if (!is_native && !name.starts_with("vnet")) found.reset();
    } else if (::access((device + "/tun_flags").c_str(), F_OK) == 0) {
      continue;  // the tap of a guest
    } else if (is_permanent_port(name, devices)) {
      const auto path = trace_uplink(name, false, devices, records, {bridge});
      if (path && path->cause == CheckCause::none) return true;
    }
  }
  return found;
}

}  // namespace

ResourceResult check_exists(const std::string& path) {
  if (::access(path.c_str(), F_OK) == 0) return {};
  // An NFS server may deny root what it allows QEMU's user.
  return errno == EACCES ? ResourceResult{CheckCause::undetermined, "root has no access"}
                         : path_failure(errno);
}

ResourceResult check_interface(const Need& need, const std::string& devices,
                               const std::string& records) {
  if (::if_nametoindex(need.name.c_str()) == 0) {
    return path_failure(errno == ENODEV ? ENOENT : errno);
  }
  const bool is_bridge = need.kind == NeedKind::bridge;
  auto result = trace_uplink(need.name, is_bridge, devices, records).value_or(ResourceResult{});
  if (is_bridge && result.cause == CheckCause::none) {
    result.uplink = has_uplink(need.name, devices, records);
  }
  return result;
}

ResourceResult check_any_interface(const std::vector<std::string>& names,
                                   const std::string& devices) {
  ResourceResult result;
  for (const std::string& name : names) {
    ResourceResult one = check_interface({NeedKind::host_interface, name}, devices);
    if (one.cause == CheckCause::none) return one;
    if (one.cause == CheckCause::missing) one.detail = "the node lacks its interface " + name;
    // A VM can still start with an interface that has no link.
    if (result.cause != CheckCause::no_uplink) result = one;
  }
  return result;
}

ResourceResult check_program(const Need& need) {
  if (need.name.starts_with('/')) {
    return ::access(need.name.c_str(), X_OK) == 0 ? ResourceResult{} : path_failure(errno);
  }
  for (const char* directory :
       {"/usr/local/sbin/", "/usr/local/bin/", "/usr/sbin/", "/usr/bin/", "/sbin/", "/bin/"}) {
    if (::access((directory + need.name).c_str(), X_OK) == 0) return {};
  }
  return {CheckCause::missing};
}

ResourceResult check_huge_pages(const Need& need) {
  unsigned long kib = std::strtoul(need.name.c_str(), nullptr, 10);
  std::ifstream memory("/proc/meminfo");
  for (std::string line; kib == 0 && std::getline(memory, line);) {
    if (std::sscanf(line.c_str(), "Hugepagesize: %20lu", &kib) == 1) break;
  }
  const auto pages = [&](const char* name) {
    const std::string file = fmt::format("/sys/kernel/mm/hugepages/hugepages-{}kB/{}", kib, name);
    return std::strtoll(read_attribute(file).c_str(), nullptr, 10);
  };
  const long long on_demand = pages("nr_overcommit_hugepages") - pages("surplus_hugepages");
  const long long free =
      pages("free_hugepages") - pages("resv_hugepages") + std::max(on_demand, 0LL);
  return {.available = static_cast<std::uint64_t>(std::max(free, 0LL)) * kib * 1024};
}

ResourceResult check_usb_device(const Need& need) {
  if (need.name.find('/') != std::string::npos) return check_exists("/dev/bus/usb/" + need.name);
  std::error_code error;
  std::filesystem::directory_iterator device("/sys/bus/usb/devices", error);
  for (; !error && device != std::filesystem::directory_iterator(); device.increment(error)) {
    const std::string path = device->path().string();
    if (read_attribute(path + "/idVendor") + ":" + read_attribute(path + "/idProduct") ==
        need.name) {
      return {};
    }
  }
  return path_failure(error ? error.value() : ENOENT);
}

ResourceResult check_scsi_device(const Need& need) {
  const std::size_t number = std::min(need.name.find_first_of("0123456789"), need.name.size());
  return check_exists("/sys/bus/scsi/devices/" + need.name.substr(number));
}

ResourceResult check_online(const Need& need, const std::string& online) {
  const std::string listed = read_attribute(online);
  const auto wanted = domain::parse_number_set(need.name);
  const auto present = domain::parse_number_set(listed);
  if (!wanted || !present || present->empty()) return {CheckCause::undetermined};
  if (std::ranges::includes(*present, *wanted)) return {};
  return {CheckCause::missing, "the node has " + listed};
}

// A socket with SO_REUSEADDR that does not listen is no obstacle to a QEMU that starts meanwhile.
ResourceResult check_port(const Need& need) {
  std::string host = need.detail(need_detail::kAddress);
  if (host.empty()) host = "127.0.0.1";  // libvirt's default
  const Addresses address = resolve_stream(host, need.name);
  if (!address) return {CheckCause::undetermined, "cannot resolve " + host};
  const Descriptor socket(::socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
  const int yes = 1;
  if (socket && ::setsockopt(socket.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes) == 0 &&
      ::bind(socket.get(), address->ai_addr, address->ai_addrlen) == 0) {
    return {};
  }
  if (errno == EADDRINUSE) return {CheckCause::in_use};
  if (errno == EADDRNOTAVAIL) return {CheckCause::missing, "the node lacks the address " + host};
  return {CheckCause::undetermined, std::generic_category().message(errno)};
}

ResourceResult check_network_disk(const Need& need) {
  Connections connections;
  for (const std::string& server : split_list(need.detail(need_detail::kHosts), ',')) {
    if (server.starts_with('/')) return check_exists(server);
    const std::size_t colon = server.ends_with(']') ? std::string::npos : server.rfind(':');
    std::string host = server.substr(0, colon);
    std::erase_if(host, [](char c) { return c == '[' || c == ']'; });
    const auto ports = colon == std::string::npos
                           ? domain::default_ports(need.detail(need_detail::kProtocol))
                           : std::vector{server.substr(colon + 1)};
    for (const std::string& port : ports) connections.add(host, port);
  }
  return connections.wait();
}

}  // namespace clusterd::readiness
