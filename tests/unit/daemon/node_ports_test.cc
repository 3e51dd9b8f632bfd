#include "clusterd/daemon/node_ports.h"

#include <string>

#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/config/node_settings.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/ids.h"
#include "tests/support/catch.h"

namespace node_ports_test {

using clusterd::Configuration;
using clusterd::NodeId;
using clusterd::config::NodeSettings;
using clusterd::corosync::SatelliteSection;
using clusterd::node_daemon::declared_ports;
using clusterd::node_daemon::format_ports;
using clusterd::node_daemon::local_ports;
using clusterd::node_daemon::parse_ports;

TEST_CASE("node ports: a port on loopback is reserved at each address that `localhost` reaches") {
  CHECK(format_ports(local_ports({}, {})) ==
        "tcp 5404 *\n"
        "tcp 9465 ::\ntcp 9465 ::1\ntcp 9465 0.0.0.0\ntcp 9465 127.0.0.1\n"
        "tcp 9466 ::\ntcp 9466 ::1\ntcp 9466 0.0.0.0\ntcp 9466 127.0.0.1\n"
        "udp 5403 *\nudp 5404 *\n");
}

TEST_CASE("node ports: they follow the settings, and a disabled service has none") {
  NodeSettings settings;
  settings.metrics_listen = "[::]:9000";
  settings.web_listen = "none";
  settings.site_listen = "[2001:db8::1]:7000";
  settings.console_port = 0;
  settings.link_probe_port = 0;
  SatelliteSection section{6000, {}};
  section.satellites[NodeId(9)] = {};
  CHECK(format_ports(local_ports(settings, section)) ==
        "tcp 6000 *\ntcp 7000 ::\ntcp 7000 0.0.0.0\ntcp 7000 2001:db8::1\ntcp 9000 *\n"
        "udp 6000 *\n");
}

TEST_CASE("node ports: those of sites and mirrors are reserved only where they are used") {
  Configuration config;
  config.mirrors["db"] = {.nodes = {"n1", "n2"}, .port = 7820};
  CHECK(declared_ports({}, config, "n3").empty());
  config.sites["south"] = {};
  CHECK(format_ports(declared_ports({}, config, "n1")) == "tcp 7443 *\ntcp 7820 *\n");
  NodeSettings settings;
  settings.site_listen = "0.0.0.0:7000";
  CHECK(declared_ports(settings, config, "n3").empty());
}

TEST_CASE("node ports: the stored list is read again, and an invalid line is located") {
  const auto ports = local_ports({}, {});
  CHECK(static_cast<bool>(parse_ports(format_ports(ports)).value() == ports));
  const std::string line = GENERATE("", "sctp 1 *", "tcp 0 *", "tcp 65536 *", "tcp 1 n1", "tcp 1");
  const auto parsed = parse_ports("udp 5404 *\n" + line + "\n");
  REQUIRE_FALSE(parsed.ok());
  CHECK(parsed.error().message.starts_with("line 2:"));
}

}  // namespace node_ports_test
