#include "clusterd/config/guest_checks.h"

#include "clusterd/config/generate_domains.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/notices/guest.h"
#include "tests/support/guest_cases.h"

namespace guest_checks_test {

using namespace clusterd;
using namespace clusterd::config;
using Findings = std::vector<Finding>;
using Texts = std::vector<std::string>;

namespace {

const std::string kBadData = "cloud_init: {user_data: user.yaml}";

// The UUID is derived from `identity`, a digit.
std::string vm(const std::string& name, char identity, const std::string& keys,
               const std::string& disk = "size: 1GiB") {
  return name + ": {memory: 1GiB, uuid: " + identity + "f1c1d0e-7a52-4c0b-9d55-0c8a1b2c3d4e, " +
         "disks: {vda: {" + disk + "}}, " + keys + "}, ";
}

std::string at(const std::string& address, const std::string& link = "bridge: br0") {
  return "networks: {eth0: {" + link + ", address: '" + address + "'}}";
}

Finding in_use(const std::string& name, const char* address, const char* owner,
               Severity severity = Severity::error) {
  return {"vms." + name + ".networks.eth0.address",
          notice::guest_address_in_use(address, owner, "eth0"), severity};
}

Findings bad_data(Severity severity) {
  return {{"vms.web.cloud_init.user_data", notice::guest_data_is_path("user_data"), severity}};
}

struct Guests {
  Configuration stored;
  std::set<ObjectName> deletions;
  StorageReport storage;
  std::set<std::string> adopted;

  Declarations completed(const std::string& vms) const {
    auto loaded = parse_declarations("text", "storage: {s: {directory: /s}}\nvms: {" + vms + "}");
    for (const ConfigError& error : loaded.errors) FAIL(error.str());
    for (const Finding& finding : generate_domains(loaded.declarations, stored, {})) {
      REQUIRE(finding.severity == Severity::warning);
    }
    return loaded.declarations;
  }
  void store(const std::string& vms) { stored = merge(stored, completed(vms)); }
  Findings check(const std::string& vms) const {
    return check_guests(completed(vms), stored, deletions, storage, adopted);
  }
};

}  // namespace

TEST_CASE_METHOD(Guests, "guest checks: each problem of a new VM is an error at its key") {
  CHECK(check(vm("web", '1', kBadData)) == bad_data(Severity::error));
  CHECK(check(vm("web", '1', "cloud_init: {network_config: 'a: b'}")) ==
        Findings{{"vms.web.cloud_init.network_config", notice::guest_network_version()}});
  CHECK(check(vm("web", '1', at("192.0.2.0/24", "bridge: br0, gateway: 'fe80::1'"))) ==
        Findings{{"vms.web.networks.eth0.address", notice::guest_address_reserved("192.0.2.0/24")},
                 {"vms.web.networks.eth0.gateway", notice::guest_gateway_family("fe80::1")}});
}

TEST_CASE_METHOD(Guests, "guest checks: a guest that already has its seed gets only a warning") {
  const std::string web = vm("web", '1', kBadData);
  SECTION("it is stored") {
    store(web);
  }
  SECTION("it is adopted") {
    adopted = {"web"};
  }
  SECTION("it was deleted, and is declared again") {
    const CloudInit seed = *completed(web).vms.at("web").hardware.cloud_init;
    storage.volumes = {{{seed.storage, seed.volume}, {.pristine = Digest{}}}};
    CHECK(check(web) == bad_data(Severity::error));
    storage.volumes[0].record.pristine.reset();
  }
  CHECK(check(web) == bad_data(Severity::warning));
}

TEST_CASE_METHOD(Guests, "guest checks: the first seed of a stored VM is new") {
  store(vm("web", '1', "os: linux"));
  CHECK(check(vm("web", '1', kBadData)) == bad_data(Severity::error));
}

TEST_CASE_METHOD(Guests, "guest checks: an address exists once on a bridge and VLAN") {
  const std::string web = vm("web", '1', at("2001:db8::7/64"));
  const std::string app = vm("app", '2', at("2001:DB8:0::7/128"));
  CHECK(check(web + app) == Findings{in_use("web", "2001:db8::7", "app")});
  store(web);
  CHECK(check(web).empty());
  CHECK(check(app) == Findings{in_use("app", "2001:db8::7", "web")});
  CHECK(check(web + app) == Findings{in_use("app", "2001:db8::7", "web")});
  CHECK(check(vm("app", '2', at("2001:db8::7/64", "bridge: br1"))).empty());
  CHECK(check(vm("app", '2', at("2001:db8::7/64", "bridge: br0, vlan: 2"))).empty());
  CHECK(check(vm("app", '2', "networks: {eth0: {bridge: b, address: [10.0.0.1/8, 10.0.0.1/9]}}")) ==
        Findings{in_use("app", "10.0.0.1", "app")});
}

TEST_CASE_METHOD(Guests, "guest checks: an address is free when the change takes it from its VM") {
  store(vm("web", '1', at("192.0.2.10/24")));
  const std::string app = vm("app", '2', at("192.0.2.10/24"));
  CHECK(check(app + vm("web", '1', at("192.0.2.11/24"))).empty());
  CHECK(check(vm("renamed", '1', at("192.0.2.10/24"))).empty());
  deletions = {{ConfigSection::vms, "web"}};
  CHECK(check(app).empty());
}

TEST_CASE_METHOD(Guests, "guest checks: a duplicate address that exists already is a warning") {
  const std::string app = vm("app", '2', at("192.0.2.10/24"));
  store(vm("web", '1', at("192.0.2.10/24")));
  SECTION("it is stored") {
    store(app);
  }
  SECTION("it is adopted") {
    adopted = {"app"};
  }
  CHECK(check(app) == Findings{in_use("app", "192.0.2.10", "web", Severity::warning)});
}

TEST_CASE_METHOD(Guests, "guest checks: a stored VM cannot take the address of another") {
  store(vm("web", '1', at("192.0.2.10/24")) + vm("app", '2', at("192.0.2.11/24")));
  CHECK(check(vm("app", '2', at("192.0.2.10/24"))) == Findings{in_use("app", "192.0.2.10", "web")});
}

TEST_CASE_METHOD(Guests, "guest checks: a new clone is warned about the data of its source") {
  const std::string data =
      R"(cloud_init: {ssh_keys: ssh-rsa AAAAB3, user_data: "#cloud-config\nhostname: a", )"
      "network_config: 'version: 2'}";
  store(vm("base", '1', data));
  const auto warning = [](const Notice& text) {
    return Finding{"vms.web.cloud_init", text, Severity::warning};
  };
  const std::string bare = vm("web", '2', "cloud_init: {}", "from: base@v1");
  CHECK(check(bare) ==
        Findings{warning(notice::guest_not_inherited("base", Texts{"user_data", "ssh_keys"})),
                 warning(notice::guest_network_not_inherited("base"))});
  CHECK(check(vm("web", '2', data, "from: base@v1")) ==
        Findings{warning(notice::guest_identity_inherited("base", Texts{"hostname"}))});
  store(bare);
  CHECK(check(bare).empty());
}

}  // namespace guest_checks_test
