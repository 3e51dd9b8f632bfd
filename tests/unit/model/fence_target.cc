#include "clusterd/model/config/fence_target.h"

#include <sstream>

#include "clusterd/notices/config.h"
#include "clusterd/notices/render.h"
#include "tests/support/catch.h"

namespace fence_target_test {

using namespace clusterd;

namespace {

// Parses "AGENT KEY=VALUE ...". A value that starts with '<' names a secret file.
FenceDevice device(const std::string& text) {
  std::istringstream tokens(text);
  FenceDevice parsed;
  tokens >> parsed.agent;
  parsed.agent = "fence_" + parsed.agent;
  for (std::string token; tokens >> token;) {
    const std::string key = token.substr(0, token.find('='));
    const std::string value = token.substr(key.size() + 1);
    (value.starts_with('<') ? parsed.secrets : parsed.options)[key] = value;
  }
  return parsed;
}

Configuration two_nodes(const std::string& one, const std::string& other) {
  Configuration config;
  config.fence_devices = {{"a", device(one)}, {"b", device(other)}};
  config.nodes["n1"].fencing = {{"a"}};
  config.nodes["n2"].fencing = {{"b"}};
  return config;
}

std::vector<Finding> findings(const Configuration& config, NoticeCode code) {
  std::vector<Finding> found = check(config);
  std::erase_if(found, [&](const Finding& finding) { return finding.notice != code; });
  return found;
}

using Pairs = std::vector<std::pair<std::string, std::string>>;

void expect_shared(const Pairs& pairs, std::size_t count) {
  for (const auto& [one, other] : pairs) {
    CAPTURE(one, other);
    CHECK(findings(two_nodes(one, other), notice::config_power_target_shared).size() == count);
    CHECK(findings(two_nodes(other, one), notice::config_power_target_shared).size() == count);
  }
}

}  // namespace

TEST_CASE("fence targets: one device on two nodes is an error that names both uses") {
  Configuration config = two_nodes("x", "x");
  config.nodes["n2"].fencing = {{"b"}, {"a"}};
  const auto found = findings(config, notice::config_fence_device_shared);
  REQUIRE(found.size() == 1);
  CHECK(found[0].severity == Severity::error);
  CHECK(found[0].path == "nodes.n2.fencing[1][a]");
  CHECK(found[0].related == std::vector<std::string>{"nodes.n1.fencing[0][a]"});
}

TEST_CASE("fence targets: two spellings of one target are rejected") {
  expect_shared(
      {{"ipmilan ip=192.0.2.1", "ipmilan ip=192.0.2.1"},
       {"ipmilan ip=192.0.2.1", "ipmilan ipaddr=192.0.2.1 ipport=623"},
       {"ipmilan ip=h ipport=6230", "ipmilan ip=h ipport=06230"},
       {"ipmilan ip=h username=a cipher=3 password=</a", "ipmilan ip=h login=b password=</b"},
       {"ipmilan ip=BMC.example.", "ipmilan ip=bmc.example"},
       {"ipmilan ip=2001:DB8:0::1", "redfish ip=[2001:db8::0001]"},
       {"ipmilan ip=::ffff:192.0.2.1", "ipmilan ip=192.0.2.1"},
       {"ipmilan ip=192.000.002.010", "ipmilan ip=192.0.2.10"},
       {"ipmilan ip=192.0.2.010", "ipmilan ip=192.0.2.8"},
       {"ipmilan ip=0xc0000201", "ipmilan ip=192.0.513"},
       {"ipmilan port_as_ip=1 port=h", "ipmilan ip=h"},
       {"ipmilan ip=other port-as-ip=0 plug=h", "ipmilan ip=h"},
       {"ipmilan ip=other ipaddr=h", "ipmilan ip=h"},
       {"ipmilan ip=h plug=n1", "ipmilan ip=h plug=n2"},
       {"ipmilan ip=</address", "ipmilan ip=</address"},
       {"ipmilan ip=h target=0x20", "ipmilan ip=h"},
       {"ipmilan ip=h target=0x82", "ipmilan ip=h target=130"},
       {"ipmilan ip=h", "redfish ip=h ipport=443 systems_uri=/redfish/v1/Systems/1"},
       {"redfish ip=h systems-uri=/Systems/1/", "redfish ip=h systems_uri=/Systems/1"},
       {"redfish ip=h", "redfish ip=h systems_uri=/Systems/1"},
       {"apc ip=h plug=03", "apc_snmp ip=h port=3"},
       {"apc ip=h plug=1,2", "apc ip=h plug=2,3"},
       {"apc ip=h plug=1;2 plug_separator=;", "apc ip=h plug=2"},
       {"apc ip=h plug=1:3", "apc ip=h switch=1 plug=3"},
       {"apc ip=h plug=Web", "apc ip=h plug=web"},
       {"drac5 ip=h", "drac5 ip=h plug=2"},
       {"aws region=r plug=i-1", "aws region=r plug=i-1 power_timeout=9"},
       {"vendor host=pdu outlet=4", "vendor host=pdu outlet=4"},
       {"vendor ip=h outlet=1 username=a", "vendor ip=h outlet=01 username=b"}},
      1);
}

TEST_CASE("fence targets: different targets behind one address are accepted") {
  expect_shared({{"ipmilan ip=192.0.2.1", "ipmilan ip=192.0.2.2"},
                 {"ipmilan ip=h", "ipmilan ip=h ipport=624"},
                 {"ipmilan ip=h ipport=6231", "ipmilan ip=h ipport=6232"},
                 {"ipmilan ip=h target=0x82", "ipmilan ip=h target=0x84"},
                 {"ipmilan ip=h", "ipmilan ip=h target=0x84"},
                 {"ipmilan port_as_ip=1 plug=h1", "ipmilan port_as_ip=1 plug=h2"},
                 {"ipmilan ip=fe80::1%eth0", "ipmilan ip=fe80::1%eth1"},
                 {"redfish ip=h systems_uri=/Systems/1", "redfish ip=h systems_uri=/Systems/2"},
                 {"apc ip=h plug=1,2,", "apc ip=h plug=12,3,"},
                 {"apc ip=h1 plug=1", "apc ip=h2 plug=1"},
                 {"apc ip=h plug=1:3", "apc ip=h plug=2:3"},
                 {"lpar ip=h managed=a plug=p", "lpar ip=h managed=b plug=p"},
                 {"gce zone=a plug=vm", "gce zone=b plug=vm"},
                 {"vendor ip=h outlet=1", "vendor ip=h outlet=2"},
                 {"vendor host=pdu outlet=4", "vendor host=pdu outlet=5"},
                 {"vendor", "vendor"}},
                0);
}

TEST_CASE("fence targets: one node may reach its target through several devices") {
  Configuration config = two_nodes("ipmilan ip=h", "redfish ip=h");
  config.nodes["n1"].fencing = {{"a"}, {"b"}};
  config.nodes["n2"].fencing = {};
  CHECK(shared_power_targets(config).empty());
}

TEST_CASE("fence targets: host names are compared by their resolved addresses") {
  const Configuration config = two_nodes("ipmilan ip=BMC", "ipmilan ip=192.0.2.1");
  CHECK(shared_power_targets(config, {{"bmc", {"192.0.2.2"}}}).empty());
  CHECK(shared_power_targets(config, {{"bmc", {"192.0.2.1", "192.0.2.2"}}}).size() == 1);
}

TEST_CASE("fence options: a credential is rejected under options and accepted under secrets") {
  const auto rejected = [](const std::string& option) {
    const auto found = findings(two_nodes("x " + option, "x"), notice::config_secret_in_options);
    for (const Finding& one : found) CHECK(render(one.notice).find("s3cret") == std::string::npos);
    return found.size() == 1;
  };
  for (const std::string name :
       {"community", "password", "passwd", "snmp-priv-passwd", "token", "apikey", "access_key",
        "secret_key", "hexadecimal-kg", "client_secret", "API_TOKEN"}) {
    CAPTURE(name);
    CHECK(rejected(name + "=s3cret"));
    CHECK_FALSE(rejected(name + "=</file"));
  }
  CHECK(rejected("session_url=https://admin:s3cret@host/"));
  for (const char* option : {"password_script=/bin/x", "token_file=/x", "username=admin@pve",
                             "session_url=https://host:443/a@b", "snmp_version=2c"}) {
    CAPTURE(option);
    CHECK_FALSE(rejected(option));
  }
}

}  // namespace fence_target_test
