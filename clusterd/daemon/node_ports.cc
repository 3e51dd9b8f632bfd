#include "clusterd/daemon/node_ports.h"

#include <fmt/core.h>

#include <charconv>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <sstream>
#include <string>
#include <system_error>

#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/adapters/http/listen_socket.h"
#include "clusterd/base/ip_address.h"
#include "clusterd/base/result.h"
#include "clusterd/config/node_settings.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/model/config/sites.h"
#include "clusterd/os/port_reservation.h"

namespace clusterd::node_daemon {
namespace {

// Returns 0 if the text is not a port.
std::uint16_t port_number(const std::string& text) {
  std::uint16_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  return error == std::errc() && end == text.data() + text.size() ? number : 0;
}

void add_port(ReservedPorts& ports, PortProtocol protocol, std::uint16_t number) {
  if (number != 0) ports.insert({protocol, number});
}

// The port stays available at the other addresses, for example to a reverse proxy.
void add_listener(ReservedPorts& ports, const std::string& where) {
  const auto [host, port] = http::split_listen_address(where);
  const std::uint16_t number = port_number(port);
  const auto address = IpAddress::parse(host);
  if (number == 0 || !address || address->str() == "0.0.0.0" || address->str() == "::") {
    return add_port(ports, PortProtocol::tcp, number);
  }
  const auto add = [&](const std::string& text) {
    ports.insert({PortProtocol::tcp, number, IpAddress::parse(text)});
  };
  for (const char* text : {host.c_str(), "0.0.0.0", "::"}) add(text);
  // A client of `localhost` tries both addresses, even while the daemon listens on one of them.
  if (address->str() == "127.0.0.1") add("::1");
  if (address->str() == "::1") add("127.0.0.1");
}

}  // namespace

ReservedPorts local_ports(const config::NodeSettings& settings,
                          const corosync::SatelliteSection& satellites) {
  ReservedPorts ports;
  for (const std::string& where :
       {settings.metrics_listen, settings.web_listen, settings.site_listen}) {
    add_listener(ports, where);
  }
  add_port(ports, PortProtocol::tcp, settings.console_port);
  add_port(ports, PortProtocol::udp, settings.link_probe_port);
  add_port(ports, PortProtocol::udp, config::lease_port(settings));
  if (!satellites.satellites.empty()) {
    add_port(ports, PortProtocol::tcp, satellites.port);
    add_port(ports, PortProtocol::udp, satellites.port);
  }
  return ports;
}

ReservedPorts declared_ports(const config::NodeSettings& settings, const Configuration& config,
                             const std::string& node) {
  ReservedPorts ports;
  if (!config.sites.empty() && settings.site_listen.empty()) {
    add_port(ports, PortProtocol::tcp, kDefaultSitePort);
  }
  for (const auto& [name, mirror] : config.mirrors) {
    if (has_copy_on(mirror, node)) add_port(ports, PortProtocol::tcp, mirror.port);
  }
  return ports;
}

std::string format_ports(const ReservedPorts& ports) {
  std::string text;
  for (const ReservedPort& port : ports) {
    text += fmt::format("{} {} {}\n", port.protocol == PortProtocol::tcp ? "tcp" : "udp",
                        port.number, port.address ? port.address->str() : "*");
  }
  return text;
}

Result<ReservedPorts> parse_ports(const std::string& text) {
  ReservedPorts ports;
  std::istringstream lines(text);
  std::size_t count = 0;
  for (std::string line; std::getline(lines, line);) {
    ++count;
    std::string protocol;
    std::string number;
    std::string address;
    std::istringstream(line) >> protocol >> number >> address;
    const ReservedPort port{protocol == "tcp" ? PortProtocol::tcp : PortProtocol::udp,
                            port_number(number), IpAddress::parse(address)};
    if (port.number == 0 || format_ports({port}) != line + "\n") {
      return Error{fmt::format("line {}: expected tcp or udp, a port, and an address or *", count)};
    }
    ports.insert(port);
  }
  return ports;
}

}  // namespace clusterd::node_daemon
