#include <filesystem>

#include "clusterd/notices/host.h"
#include "resource-agents/nfs/findings.h"
#include "resource-agents/nfs/host_client.h"
#include "resource-agents/nfs/release_protocol.h"
#include "tests/support/catch.h"
#include "tests/support/notices.h"
#include "tests/unit/resource-agents/nfs/fake_host.h"

namespace nfs_host_client_test {

using namespace clusterd;
using test::FakeNfsHost;
using Mounts = std::vector<NfsMount>;

Mounts mounts_of(const FakeNfsHost& host) {
  const auto client = nfs::read_host_client(host.files);
  REQUIRE(client.ok());
  const ReportNfsClient report = nfs::report_of(client.value());
  CHECK(report.kernel.str() == FakeNfsHost::kBoot);
  return report.mounts;
}

Mounts blocked_by(NfsObstacle obstacle) {
  return {{"192.0.2.1:2049", 2, "", obstacle}};
}

TEST_CASE("NFS client: each server and minor version has the owner that the kernel sends") {
  const FakeNfsHost host;
  CHECK(mounts_of(host).empty());
  host.mount("/srv/a", "192.0.2.1");
  host.mount("/srv/b", "192.0.2.1", "vers=4.2,proto=tcp,port=0,sec=sys");
  host.mount("/srv/c", "2001:db8::1", "vers=4.1,proto=tcp6,port=2050,sec=sys");
  CHECK(mounts_of(host) ==
        Mounts{{"192.0.2.1:2049", 2, FakeNfsHost::owner()},
               {"[2001:db8::1]:2050", 1, FakeNfsHost::owner(FakeNfsHost::name(), "4.1")}});
}

TEST_CASE("NFS client: the files of the running kernel can be read") {
  const FakeNfsHost host;
  nfs::HostFiles files = host.files;
  files.boot_id = nfs::HostFiles().boot_id;
  files.mounts = nfs::HostFiles().mounts;
  const auto client = nfs::read_host_client(files);
  REQUIRE(client.ok());
  CHECK(!client.value().mounts.empty());
}

TEST_CASE("NFS client: an owner without the boot id is not reported") {
  const FakeNfsHost host;
  host.mount("/srv", "192.0.2.1");
  // A line break that was written to the parameter is part of the owner.
  const std::string id = GENERATE("", "rack7", "0b5e2f6c-3c1d-4f0e-9a57-1d2c3b4a5f60\n");
  FakeNfsHost::write(host.files.unique_id, id + "\n");
  CHECK(mounts_of(host) == blocked_by(NfsObstacle::usual_owner));
}

TEST_CASE("NFS client: the identifier in sysfs overrides the parameter") {
  const FakeNfsHost host;
  host.mount("/srv", "192.0.2.1");
  FakeNfsHost::write(host.files.identifier, "container\n");
  CHECK(mounts_of(host) == blocked_by(NfsObstacle::usual_owner));
}

TEST_CASE("NFS client: a keytab prevents a release, whatever the owner is") {
  const FakeNfsHost host;
  host.mount("/srv", "192.0.2.1");
  FakeNfsHost::write(host.files.keytab, "");
  CHECK(mounts_of(host) == blocked_by(NfsObstacle::security));
  FakeNfsHost::write(host.files.unique_id, "\n");
  CHECK(mounts_of(host) == blocked_by(NfsObstacle::security));
}

TEST_CASE("NFS client: the options of one mount can prevent the release on its server") {
  const FakeNfsHost host;
  const auto [options, obstacle] = GENERATE(table<std::string, NfsObstacle>(
      {{"vers=4.2,proto=tcp,sec=krb5i", NfsObstacle::security},
       {"vers=4.2,proto=tcp,sec=sys,xprtsec=mtls", NfsObstacle::security},
       {"vers=4.2,proto=rdma,sec=sys", NfsObstacle::transport}}));
  host.mount("/home", "192.0.2.1", options);
  host.mount("/srv", "192.0.2.1");
  CHECK(mounts_of(host) == blocked_by(obstacle));
}

TEST_CASE("NFS client: version 4.0 and a link-local server have no owner") {
  const FakeNfsHost host;
  host.mount("/srv/a", "192.0.2.1", "vers=4.0,proto=tcp,sec=sys");
  host.mount("/srv/b", "fe80::1%2", "vers=4.2,proto=tcp6,sec=sys");
  CHECK(mounts_of(host) == Mounts{{"192.0.2.1:2049", 0, "", NfsObstacle::version},
                                  {"[fe80::1%2]:2049", 2, "", NfsObstacle::transport}});
}

TEST_CASE("NFS client: a renamed host has an owner for each name, and the report stays bounded") {
  const FakeNfsHost host;
  FakeNfsHost::write(host.files.host_names, "first\nfirst\nsecond\n");
  host.mount("/srv", "192.0.2.1");
  CHECK(mounts_of(host) == Mounts{{"192.0.2.1:2049", 2, FakeNfsHost::owner("first")},
                                  {"192.0.2.1:2049", 2, FakeNfsHost::owner("second")},
                                  {"192.0.2.1:2049", 2, FakeNfsHost::owner()}});
  for (int i = 2; i < 20; ++i) host.mount("/srv", "192.0.2." + std::to_string(i));
  CHECK(mounts_of(host).size() == kMaxNfsMounts / 3 * 3);
}

TEST_CASE("NFS client: a path belongs to the last of its longest mounts") {
  const FakeNfsHost host;
  host.mount("/srv/my\\040vms", "192.0.2.1");
  host.mount("/srv/my\\040vms", "192.0.2.2");
  host.mount("/srv", "192.0.2.3");
  std::ofstream(host.files.mounts, std::ios::app) << "tmpfs /srv/local tmpfs rw 0 0\n";
  const auto mounts = nfs::read_mounts(host.files.mounts).value();
  CHECK(nfs::server_of(mounts, "/srv/my vms/a.qcow2") == "192.0.2.2:2049");
  CHECK(nfs::server_of(mounts, "/srv/my vms2") == "192.0.2.3:2049");
  CHECK(nfs::server_of(mounts, "/srv/local/a.qcow2").empty());
}

TEST_CASE("NFS client: doctor reports for each server in use whether a failover would wait") {
  const FakeNfsHost host;
  host.mount("/home", "192.0.2.9", "vers=4.0,proto=tcp,sec=sys");
  Configuration config;
  config.storage["shared"].directory = "/srv/vms";
  CHECK(nfs::examine_locks(config, host.files).empty());
  host.mount("/srv/vms", "192.0.2.1");
  const auto expect = [&](const std::optional<Notice>& cause) {
    const auto findings = nfs::examine_locks(config, host.files);
    REQUIRE(findings.size() == 1);
    CHECK(findings[0].is_warning == cause.has_value());
    CHECK(findings[0].notice == (cause ? notice::locks_nfs_leased("192.0.2.1:2049", *cause)
                                       : notice::locks_nfs_released("192.0.2.1:2049")));
  };
  expect(std::nullopt);
  FakeNfsHost::write(host.files.usual_owner, "");
  expect(notice::locks_nfs_refused());
  std::filesystem::remove(host.files.usual_owner);
  FakeNfsHost::write(host.files.unique_id, "\n");
  expect(notice::locks_nfs_needs_reboot());
  FakeNfsHost::write(host.files.unique_id, "rack7\n");
  expect(notice::locks_nfs_own_id("rack7"));
  FakeNfsHost::write(host.files.keytab, "");
  expect(notice::locks_nfs_keytab(host.files.keytab));
}

TEST_CASE("NFS client: the helper accepts only the owner of a single boot") {
  const auto accepts = [](std::uint32_t minor_version, const std::string& owner) {
    return nfs::decode_request(nfs::encode_request({"192.0.2.1", 2049, minor_version, owner})).ok();
  };
  CHECK(accepts(2, FakeNfsHost::owner()));
  CHECK(!accepts(1, FakeNfsHost::owner()));
  CHECK(!accepts(0, FakeNfsHost::owner("n1", "4.0")));
  for (const char* owner : {"", "/", "Linux NFSv4.2 n1", "Linux NFSv4.2 rack7/n1"}) {
    CHECK(!accepts(2, owner));
  }
  CHECK(!nfs::decode_request("[]").ok());
  CHECK(nfs::decode_result(R"({"kind": "done", "message": ""})").kind ==
        nfs::ReleaseResult::Kind::unknown);
}

}  // namespace nfs_host_client_test
