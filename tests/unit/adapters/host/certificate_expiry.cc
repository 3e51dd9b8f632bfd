// Reads certificates that the script of `cluster setup` and the quorum device's tools have made.
#include <ctime>

#include "clusterd/adapters/host/certificates.h"
#include "clusterd/os/tool.h"
#include "tests/support/catch.h"
#include "tests/support/source_file.h"
#include "tests/support/temporary_folder.h"

namespace certificate_expiry_test {

using namespace clusterd;
using std::chrono::days;

namespace {

struct CertificateBench {
  test::TemporaryFolder root;
  host::CertificateSources sources{.etc = root.path + "/etc"};

  void shell(const std::string& script) const {
    const auto done = run_tool({"sh", "-ec", "cd " + root.path + "; " + script}, Duration(60'000),
                               ToolStderr::captured);
    REQUIRE(done.ok());
    INFO(done.value().output);
    REQUIRE(done.value().succeeded);
  }
  void make_certificate(const std::string& file, int valid_days) const {
    shell(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test "
        "-keyout key -days " +
        std::to_string(valid_days) + " >>" + file);
  }
  [[nodiscard]] ExpiringCertificates after(days elapsed) const {
    return host::expiring_certificates(sources, ClusterTime{std::time(nullptr) * 1000} + elapsed);
  }
};

}  // namespace

TEST_CASE_METHOD(CertificateBench, "certificates: those for migration are reported 90 days ahead") {
  shell("QEMU_GROUP=root " + test::source_file("etc/examples/migration-certificates") + " n1");
  shell("tar --no-same-owner -xf migration-certificates/n1.tar");
  CHECK(after(days(3600)).empty());
  sources.migration = true;
  CHECK(after(days(3550)).empty());
  CHECK(after(days(3570)).size() == 6);
  shell("echo damaged >etc/pki/qemu/server-cert.pem");
  CHECK(after(days(0)) ==
        ExpiringCertificates{{sources.etc + "/pki/qemu/server-cert.pem", std::nullopt}});
}

TEST_CASE_METHOD(CertificateBench, "certificates: virtproxyd.conf applies to modular daemons") {
  make_certificate("proxy.pem", 10);
  shell(R"(mkdir -p etc/libvirt run/libvirt
           echo "cert_file = \"$PWD/proxy.pem\"" >etc/libvirt/virtproxyd.conf)");
  sources.migration = true;
  sources.run = root.path + "/run";
  CHECK(after(days(9)).empty());
  shell("touch run/libvirt/virtqemud-sock");
  CHECK(after(days(9)).size() == 1);
}

TEST_CASE_METHOD(CertificateBench, "certificates: a list of authorities lasts until its last one") {
  make_certificate("ca.pem", 10);
  make_certificate("ca.pem", 80);
  sources.authority_files = {root.path + "/ca.pem"};
  CHECK(after(days(55)).empty());
  CHECK(after(days(65)).size() == 1);
}

TEST_CASE_METHOD(CertificateBench, "certificates: a root does not hide an expiring intermediate") {
  make_certificate("root.pem", 4000);
  shell(R"(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=issuing \
             -keyout issuing.key -CA root.pem -CAkey key -days 400 >ca.pem
           cat root.pem >>ca.pem)");
  sources.authority_files = {root.path + "/ca.pem"};
  CHECK(after(days(300)).empty());
  CHECK(after(days(320)).size() == 1);
}

TEST_CASE_METHOD(CertificateBench, "certificates: those of the quorum device are read from NSS") {
  make_certificate("ca.pem", 4000);
  shell(R"(db=etc/corosync/qdevice/net/nssdb; mkdir -p $db; certutil -N -d $db --empty-password
           certutil -A -d $db -n "QNet CA" -t CT,c,c -i ca.pem
           openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=own -keyout key -days 400 >own.pem
           certutil -A -d $db -n "Cluster Cert" -t ,, -i own.pem)");
  CHECK(after(days(300)).empty());
  const ExpiringCertificates expiring = after(days(320));
  REQUIRE(expiring.size() == 1);
  CHECK(expiring.begin()->second);
}

}  // namespace certificate_expiry_test
