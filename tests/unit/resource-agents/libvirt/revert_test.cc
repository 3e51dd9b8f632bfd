#include "resource-agents/libvirt/hook/revert.h"

#include <sys/prctl.h>
#include <unistd.h>

#include <fstream>
#include <future>

#include "clusterd/model/data/capture_plan.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace revert_test {

using namespace clusterd;
using namespace clusterd::hook;

namespace {

// A qcow2 image with the snapshot `monday` and the bitmap of a backup.
struct BackedUpImage {
  test::TemporaryFolder folder;
  std::string path = folder.path + "/a.qcow2";
  std::string bitmap = disk_bitmap_name(kBackupBitmapPrefix, "point", "vda");

  BackedUpImage() {
    REQUIRE(qemu_img({"create", "-f", "qcow2", path, "1M"}));
    REQUIRE(qemu_img({"snapshot", "-c", "monday", path}));
    REQUIRE(qemu_img({"bitmap", "--add", path, bitmap}));
  }

  static bool qemu_img(std::vector<std::string> words) {
    words.insert(words.begin(), "qemu-img");
    return run_tool(words, Duration(60'000), ToolStderr::captured).value().succeeded;
  }
  bool has(const std::string& name) const { return qemu_img({"bitmap", "--enable", path, name}); }

  // The domain's first disk has the image `first`, if that is given.
  Status call(const char* operation, FilePresence permit, const std::string& first = "") const {
    std::string disks;
    for (const std::string& file : {first, path}) {
      if (!file.empty())
        disks += "<disk><driver type='qcow2'/><source file='" + file + "'/></disk>";
    }
    return call_with(disks, operation, permit);
  }

  // The folder also holds libvirt's secrets and pools.
  Status call_with(const std::string& disks, const char* operation = "prepare",
                   FilePresence permit = FilePresence::present) const {
    std::string xml = "<domain><uuid>11111111-2222-3333-4444-555555555555</uuid><devices>" + disks;
    xml += "</devices><seclabel model='dac'><label>+65534:+65534</label></seclabel></domain>";
    return prepare_revert({"g", operation, "begin", xml},
                          {{}, {}, {}, [permit](const Uuid&) { return permit; }},
                          {folder.path, folder.path});
  }
};

TEST_CASE("an image is reverted only after it has lost the bitmaps of backups") {
  const BackedUpImage image;
  CHECK_FALSE(image.qemu_img({"snapshot", "-a", "monday", image.path}));
  CHECK(image.call("prepare", FilePresence::present));
  CHECK_FALSE(image.has(image.bitmap));
  CHECK(image.qemu_img({"snapshot", "-a", "monday", image.path}));
}

TEST_CASE("a revert also removes the bitmaps of replication") {
  const BackedUpImage image;
  const std::string bitmap = disk_bitmap_name(kReplicationBitmapPrefix, "point", "vda");
  REQUIRE(image.qemu_img({"bitmap", "--add", image.path, bitmap}));
  CHECK(image.call("prepare", FilePresence::present).ok());
  CHECK_FALSE(image.has(bitmap));
}

TEST_CASE("a revert removes the bitmaps as QEMU's user if root may not write the image") {
  if (::geteuid() != 0) return;  // only root can change its user
  const BackedUpImage image;
  for (const std::string& path : {image.folder.path, image.path}) {
    REQUIRE(::chown(path.c_str(), 65534, 65534) == 0);
  }
  // The programs that this thread starts lack root's access to files, as they do with root_squash.
  const auto revert = [&] {
    return ::prctl(PR_CAPBSET_DROP, CAP_DAC_OVERRIDE, 0, 0, 0) == 0 &&
           image.call("prepare", FilePresence::present).ok();
  };
  CHECK(std::async(std::launch::async, revert).get());
  CHECK_FALSE(image.has(image.bitmap));
}

TEST_CASE("a revert removes the bitmaps of a pool volume") {
  const BackedUpImage image;
  const std::string disk =
      "<disk type='volume'><driver type='qcow2'/><source pool='vms' volume='a.qcow2'/>"
      "<backingStore/></disk>";
  CHECK_FALSE(image.call_with(disk).ok());
  std::ofstream(image.folder.path + "/vms.xml")
      << "<poolstate><pool type='dir'><target><path>" << image.folder.path
      << "</path></target></pool></poolstate>";
  CHECK(image.call_with(disk).ok());
  CHECK_FALSE(image.has(image.bitmap));
}

TEST_CASE("a revert removes the bitmaps of an encrypted image") {
  const BackedUpImage image;
  const std::string key = "--object=secret,id=key,data=secret";
  const std::string options = "driver=qcow2,encrypt.key-secret=key,file.filename=" + image.path;
  // qemu-img times the key derivation, and fails if the kernel reports no processor time for it.
  // With SHA-256 in hardware, its first round can end within one clock tick.
  REQUIRE(image.qemu_img({"create", key, "-f", "qcow2", "-o",
                          "encrypt.format=luks,encrypt.key-secret=key", "-o",
                          "encrypt.hash-alg=sha512,encrypt.iter-time=10", image.path, "1M"}));
  REQUIRE(image.qemu_img({"bitmap", key, "--add", "--image-opts", options, image.bitmap}));
  const std::string uuid = "aaaaaaaa-2222-3333-4444-555555555555";
  const std::string stem = image.folder.path + "/" + uuid;
  std::ofstream(stem + ".xml")
      << "<secret><uuid>" << uuid
      << "</uuid><usage type='volume'><volume>/a</volume></usage></secret>";
  const std::string reference = GENERATE(true, false) ? "uuid='" + uuid + "'" : "usage='/a'";
  const std::string disk = "<disk><driver type='qcow2'/><source file='" + image.path +
                           "'><encryption format='luks'><secret " + reference +
                           "/></encryption></source></disk>";
  CHECK_FALSE(image.call_with(disk).ok());
  std::ofstream(stem + ".base64") << "c2VjcmV0";
  CHECK(image.call_with(disk).ok());
  CHECK_FALSE(image.qemu_img({"bitmap", key, "--enable", "--image-opts", options, image.bitmap}));
}

TEST_CASE("an ordinary start keeps the bitmaps of backups") {
  const BackedUpImage image;
  CHECK(image.call("prepare", FilePresence::absent));
  CHECK(image.call("stopped", FilePresence::present));
  CHECK(image.has(image.bitmap));
}

TEST_CASE("a revert removes the bitmaps of other programs, and continues after a missing image") {
  const BackedUpImage image;
  REQUIRE(image.qemu_img({"bitmap", "--add", image.path, "foreign"}));
  CHECK_FALSE(image.call("prepare", FilePresence::present, image.folder.path + "/missing"));
  CHECK_FALSE(image.has("foreign"));
  CHECK_FALSE(image.has(image.bitmap));
}

}  // namespace
}  // namespace revert_test
