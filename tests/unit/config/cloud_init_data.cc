#include "clusterd/config/cloud_init_data.h"

#include "clusterd/config/volume_orders.h"
#include "clusterd/notices/guest.h"
#include "clusterd/notices/render.h"
#include "tests/support/guest_cases.h"

namespace cloud_init_data_test {

using namespace clusterd;
using namespace clusterd::config;
using Notices = std::vector<Notice>;

namespace {

const std::string kKey = "ssh-ed25519 AAAAC3 alice";
const std::string kBom = "\xEF\xBB\xBF";

Notices user_problems(const std::string& text, const std::string& keys = "") {
  VmHardware hardware = test::guest_hardware(keys);
  hardware.cloud_init->user_data = text;
  return check_user_data(hardware);
}

Notices key_problems(const std::string& yaml) {
  return user_problems("#cloud-config\n" + yaml, "cloud_init: {ssh_keys: " + kKey + "}");
}

Notices network_problems(const std::string& text) {
  VmHardware hardware = test::guest_hardware(
      "networks: {eth0: {bridge: b, mac: '52:54:00:12:34:56'}, "
      "eth1: {bridge: b, mac: '52:54:00:AB:34:56'}}");
  hardware.cloud_init->network_config = text;
  return check_network_config(hardware);
}

}  // namespace

TEST_CASE("cloud-init data: user data has a problem exactly if cloud-init ignores it") {
  for (const YAML::Node& one : test::guest_cases("user_data")) {
    INFO(one["text"].Scalar());
    std::string codes;
    for (const Notice& problem : user_problems(one["text"].Scalar())) codes += problem.code();
    CHECK(codes == one["problem"].as<std::string>(""));
  }
}

TEST_CASE("cloud-init data: user data without any content is accepted") {
  for (const char* text : {"", "#cloud-config", "#cloud-config\n# a: b\n", "#cloud-config\n{}"}) {
    CHECK(user_problems(text).empty());
  }
}

TEST_CASE("cloud-init data: a script must begin with its interpreter") {
  CHECK(user_problems("\n#!/bin/sh\n") == Notices{notice::guest_script_indented()});
}

TEST_CASE("cloud-init data: only Windows has the scripts of Cloudbase-Init") {
  CHECK(user_problems("#ps1_sysnative\r\nhostname", "os: windows").empty());
  CHECK(user_problems("setup.ps1", "os: windows") ==
        Notices{notice::guest_data_is_path("user_data")});
}

TEST_CASE("cloud-init data: a problem has its line, and does not quote the data") {
  CHECK(user_problems("#cloud-config\na: 1\nb: 2\na: 3") ==
        Notices{notice::guest_data_repeated_key(4)});
  for (const char* value : {"*hunter2", "!hunter2", "\"hunter2", "\"\\hunter2\""}) {
    const Notices problems = user_problems(std::string("#cloud-config\npassword: ") + value);
    REQUIRE(problems.size() == 1);
    CHECK_THAT(render(problems[0]), Catch::Contains("line 2") && !Catch::Contains("unter2"));
  }
}

TEST_CASE("cloud-init data: deep nesting and recursive aliases end") {
  CHECK(user_problems("#cloud-config\na: " + std::string(60'000, '[')).size() == 1);
  CHECK(key_problems("users: &a [*a]") == Notices{notice::guest_no_default_user("ssh_keys")});
}

TEST_CASE("cloud-init data: the keys need the default user") {
  for (const auto& one : test::guest_cases("default_user")) {
    INFO(one.first.Scalar());
    CHECK(key_problems(one.first.Scalar()) ==
          (one.second.as<bool>() ? Notices{} : Notices{notice::guest_no_default_user("ssh_keys")}));
  }
  CHECK(key_problems("users: [anna]\ndisable_root: false").empty());
  CHECK(key_problems("users: [{name: anna, ssh_authorized_keys: [ssh-ed25519 AAAAC3 a]}]").empty());
  CHECK(key_problems("allow_public_ssh_keys: no") == Notices{notice::guest_keys_disallowed()});
}

TEST_CASE("cloud-init data: keys of the user data that have no effect are problems") {
  CHECK(user_problems("#cloud-config\nusers: [anna]").empty());
  for (const std::string key : {"password", "ssh_authorized_keys"}) {
    CHECK(user_problems("#cloud-config\nusers: [anna]\n" + key + ": a") ==
          Notices{notice::guest_no_default_user(key)});
  }
  CHECK(user_problems("#cloud-config\nnetwork: {version: 2}") ==
        Notices{notice::guest_network_in_user_data()});
}

TEST_CASE("cloud-init data: a network configuration needs a version and the keys of that") {
  for (const char* text : {"", "version: 2", "network: {version: 2, ethernets: {a: {}}}",
                           "{version: 1, config: []}", "network: {config: disabled}"}) {
    CHECK(network_problems(text).empty());
  }
  for (const char* text : {"ethernets: {}", "version: '2'", "version: 3", "version: 1", "# a",
                           "network: [a]", "{version: 1, config: {}}"}) {
    CHECK(network_problems(text) == Notices{notice::guest_network_version()});
  }
  CHECK(network_problems("net.yaml") == Notices{notice::guest_data_is_path("network_config")});
  CHECK(network_problems("version: 2\nconfig: []") ==
        Notices{notice::guest_network_unknown_key(2)});
  CHECK(network_problems("version: 2\nethernets: [a]") == Notices{notice::guest_data_no_mapping()});
  CHECK(network_problems("auto eth0\niface eth0") == Notices{notice::guest_data_no_mapping()});
}

TEST_CASE("cloud-init data: a network configuration must match interfaces of the VM") {
  const std::string form = GENERATE("version: 2\nethernets: {a: {match: {macaddress: %}}}",
                                    "version: 1\nconfig: [{type: physical, mac_address: %}]");
  const auto with = [&](const char* mac) {
    return network_problems(std::string(form).replace(form.find('%'), 1, mac));
  };
  CHECK(with("'52:54:00:12:34:56'").empty());
  CHECK(with("52:54:00:ab:34:56").empty());
  CHECK(with("52:54:00:12:34:56") == Notices{notice::guest_mac_is_number(2)});
  CHECK(with("52:54:00:AB:34:56") == Notices{notice::guest_mac_unknown(2)});
  CHECK(with("'52:54:00:12:34:57'") == Notices{notice::guest_mac_unknown(2)});
}

TEST_CASE("cloud-init data: a byte order mark and CRLF do not reach the seed") {
  VmHardware hardware = test::guest_hardware();
  hardware.cloud_init->user_data = kBom + "#!/bin/sh\r\ntrue\r\n";
  hardware.cloud_init->network_config = kBom + "version: 2\r";
  CHECK(check_user_data(hardware).empty());
  CHECK(check_network_config(hardware).empty());
  CHECK(seed_files("web", hardware).at("user-data") == "#!/bin/sh\ntrue\n");
  CHECK(seed_files("web", hardware).at("network-config") == "version: 2\n");
  hardware.os = GuestSystem::windows;
  CHECK(seed_files("web", hardware).at("user-data") == "#!/bin/sh\r\ntrue\r\n");
}

}  // namespace cloud_init_data_test
