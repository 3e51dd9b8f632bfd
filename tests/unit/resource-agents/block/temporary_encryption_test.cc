#include "resource-agents/block/image/temporary_encryption.h"

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/os/file.h"
#include "clusterd/os/tool.h"
#include "resource-agents/block/capture/scratch_file.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::block::temporary_encryption_test {
namespace {

std::string domain_with(const std::string& devices) {
  return "<domain><devices>" + devices + "</devices></domain>";
}

// Runs a program of QEMU on the encrypted image `path`.
bool opens(std::vector<std::string> command, const std::string& path,
           const std::string& passphrase) {
  command.insert(command.end(), {"--object", "secret,id=key,data=" + passphrase, "--image-opts",
                                 "driver=qcow2,encrypt.key-secret=key,file.filename=" + path});
  const auto result = run_tool(std::move(command), Duration(60'000), ToolStderr::captured);
  REQUIRE(result);
  UNSCOPED_INFO(result.value().output);
  return result.value().succeeded;
}

TEST_CASE("A domain gets a new passphrase if any layer of a disk is encrypted") {
  const std::string xml = domain_with(
      GENERATE("<disk/><disk><encryption/></disk>", "<disk><source><encryption/></source></disk>",
               "<disk><backingStore><source><encryption/></source></backingStore></disk>"));
  const std::string passphrase = temporary_passphrase(xml).value();
  CHECK(passphrase.size() == 64);
  CHECK(passphrase != temporary_passphrase(xml).value());
  const std::string plain = domain_with("<disk/><tpm><backend><encryption/></backend></tpm>");
  CHECK(temporary_passphrase(plain).value().empty());
}

TEST_CASE("QEMU encrypts what it writes to a scratch file with a passphrase") {
  const test::TemporaryFolder folder;
  const std::string path = folder.path + "/vda.qcow2";
  const std::uint64_t size = GENERATE(1ULL << 20, 64ULL << 40);
  const std::string last_block = std::to_string(size - 65'536) + " 64k";
  REQUIRE(ScratchFile::create(path, size, 1U << 20, "right"));
  CHECK(opens({"qemu-io", "-c", "write -P 0x41 " + last_block}, path, "right"));
  CHECK(opens({"qemu-io", "-c", "read -P 0x41 " + last_block}, path, "right"));
  CHECK(opens({"qemu-img", "check"}, path, "right"));
  CHECK_FALSE(opens({"qemu-io", "-c", "read " + last_block}, path, "wrong"));
  CHECK(read_file(path).value().value().find(std::string(16, 'A')) == std::string::npos);
}

}  // namespace
}  // namespace clusterd::block::temporary_encryption_test
