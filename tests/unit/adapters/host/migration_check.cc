#include "clusterd/adapters/host/migration_check.h"

#include <stdlib.h>

#include <fstream>

#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace migration_check_test {

using namespace clusterd;
using namespace clusterd::host;

namespace {

// Puts a fake virsh first in PATH.
class FakeVirsh {
 public:
  explicit FakeVirsh(const std::string& script) {
    const std::string file = folder_.path + "/virsh";
    std::ofstream(file) << "#!/bin/sh\n" << script;
    std::filesystem::permissions(file, std::filesystem::perms::owner_all);
    ::setenv("PATH", (folder_.path + ":" + path_).c_str(), 1);
  }
  ~FakeVirsh() { ::setenv("PATH", path_.c_str(), 1); }
  FakeVirsh(const FakeVirsh&) = delete;
  FakeVirsh& operator=(const FakeVirsh&) = delete;

 private:
  const test::TemporaryFolder folder_;
  const std::string path_ = ::getenv("PATH");
};

void touch(const std::string& file) {
  std::filesystem::create_directories(std::filesystem::path(file).parent_path());
  std::ofstream(file) << "-";
}

}  // namespace

TEST_CASE("migration check: it connects to the URI that migrations use") {
  const FakeVirsh virsh("[ \"$*\" = '--connect qemu+ssh://root@n2/system?no_tty=1 hostname' ]");
  CHECK(check_libvirt_connection(MigrationTransport::ssh, "n2").ok());
  CHECK_THAT(check_libvirt_connection(MigrationTransport::tls, "n2").error().message,
             Catch::Contains("qemu+tls://n2/system"));
}

TEST_CASE("migration check: an IPv6 address is enclosed in brackets") {
  const FakeVirsh virsh("[ \"$*\" = '--connect qemu+tls://[2001:db8::2]/system hostname' ]");
  CHECK(check_libvirt_connection(MigrationTransport::tls, "2001:db8::2").ok());
}

TEST_CASE("migration check: the error is the last one that virsh prints") {
  const FakeVirsh virsh(
      "echo 'error: failed to connect to the hypervisor' >&2\n"
      "echo \"error: unable to connect to server at 'n2:16514': Connection refused\" >&2\n"
      "exit 1\n");
  CHECK(check_libvirt_connection(MigrationTransport::tls, "n2").error().message ==
        "unable to connect to server at 'n2:16514': Connection refused");
}

TEST_CASE("migration check: an address with special characters is rejected") {
  const FakeVirsh virsh("exit 0");
  CHECK_FALSE(check_libvirt_connection(MigrationTransport::tls, "n2\"; reboot").ok());
}

TEST_CASE("migration check: QEMU's certificates are searched in the same order as by libvirt") {
  const test::TemporaryFolder etc;
  CHECK(missing_certificate(etc.path) == etc.path + "/pki/qemu/ca-cert.pem");
  for (const char* name : {"ca-cert.pem", "server-cert.pem", "server-key.pem"}) {
    touch(etc.path + "/pki/qemu/" + name);
  }
  CHECK_FALSE(missing_certificate(etc.path));

  std::filesystem::create_directories(etc.path + "/pki/libvirt-migrate");
  CHECK(missing_certificate(etc.path) == etc.path + "/pki/libvirt-migrate/ca-cert.pem");
  std::filesystem::create_directories(etc.path + "/libvirt");
  std::ofstream(etc.path + "/libvirt/qemu.conf")
      << "migrate_tls_x509_cert_dir = \"" << etc.path << "/pki/qemu\"\n";
  CHECK_FALSE(missing_certificate(etc.path));
}

}  // namespace migration_check_test
