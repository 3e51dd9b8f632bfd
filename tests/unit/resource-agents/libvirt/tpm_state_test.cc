#include "resource-agents/libvirt/files/tpm_state.h"

#include <fstream>

#include "resource-agents/libvirt/hook/decision.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace tpm_state_test {

using namespace clusterd;
using namespace clusterd::libvirt;
namespace fs = std::filesystem;

namespace {

const Uuid kDomain = *Uuid::parse("11111111-2222-3333-4444-555555555555");

std::string domain_with(const std::string& backend) {
  return "<domain><devices><tpm><backend " + backend + "/></tpm></devices></domain>";
}

struct Storage {
  void write(const std::string& content) const {
    fs::create_directories(file.parent_path());
    fs::permissions(file.parent_path(), fs::perms::owner_all);
    fs::remove(file);  // swtpm replaces the file
    std::ofstream(file) << content;
  }
  [[nodiscard]] std::string read() const {
    std::string content;
    std::ifstream(file) >> content;
    return content;
  }

  test::TemporaryFolder folder;
  const fs::path state = fs::path(folder.path) / kDomain.str();
  const fs::path saved = fs::path(folder.path) / (kDomain.str() + ".clusterd");
  const fs::path file = state / "tpm2" / "tpm2-00.permall";
};

}  // namespace

TEST_CASE("tpm: started and migrated domains keep the state of an emulated TPM") {
  for (const char* backend : {"type='emulator'", "type='emulator' persistent_state='no'"}) {
    const std::string xml = domain_with(backend);
    CHECK(has_volatile_tpm(xml));
    for (const std::string& changed :
         {prepare_domain_xml(xml, {{}, VmId{kDomain}, "web", {}}).value(),
          prepare_incoming_xml(xml, {}, false)}) {
      CHECK(changed.find(R"(<backend type="emulator" persistent_state="yes"/>)") != changed.npos);
      CHECK_FALSE(has_volatile_tpm(changed));
    }
  }
  CHECK(
      prepare_incoming_xml(domain_with("type='passthrough'"), {}, false).find("persistent_state") ==
      std::string::npos);
}

TEST_CASE("tpm: the hook saves the state only for a protected VM, if libvirt would delete it") {
  using hook::FilePresence;
  using hook::TpmAction;
  const auto action = [](const char* operation, const char* backend, FilePresence protection) {
    const hook::GuardFiles files{[=](const Uuid&) { return protection; }, {}, {}};
    return hook::tpm_action({"web", operation, "end", domain_with(backend)}, kDomain, files);
  };
  CHECK(action("release", "type='emulator'", FilePresence::present) == TpmAction::save);
  CHECK(action("release", "type='emulator'", FilePresence::unreadable) == TpmAction::save);
  CHECK(action("release", "type='emulator'", FilePresence::absent) == TpmAction::none);
  CHECK(action("release", "type='emulator' persistent_state='yes'", FilePresence::present) ==
        TpmAction::none);
  CHECK(action("reconnect", "type='emulator'", FilePresence::present) == TpmAction::none);
  CHECK(action("prepare", "type='emulator'", FilePresence::absent) == TpmAction::restore);
}

TEST_CASE_METHOD(Storage, "tpm: the latest saved state is restored, and stays private") {
  for (const char* content : {"old", "new"}) {
    write(content);
    REQUIRE(save_tpm_state(folder.path, kDomain).ok());
    REQUIRE(save_tpm_state(folder.path, kDomain).ok());
    CHECK(read() == content);
    fs::remove_all(state);
  }
  REQUIRE(save_tpm_state(folder.path, kDomain).ok());  // after a rejected start
  CHECK(fs::status(saved / "tpm2").permissions() == fs::perms::owner_all);
  REQUIRE(restore_tpm_state(folder.path, kDomain).ok());
  CHECK(read() == "new");
  CHECK(fs::status(file.parent_path()).permissions() == fs::perms::owner_all);
  CHECK_FALSE(fs::exists(saved));
}

TEST_CASE_METHOD(Storage, "tpm: a saved state never replaces one that still exists") {
  write("old");
  REQUIRE(save_tpm_state(folder.path, kDomain).ok());
  write("new");
  REQUIRE(restore_tpm_state(folder.path, kDomain).ok());
  CHECK(read() == "new");
}

TEST_CASE_METHOD(Storage, "tpm: a restore that fails keeps the saved state") {
  write("secret");
  fs::create_symlink("/etc/passwd", file.parent_path() / "link");
  fs::create_directory(file.parent_path() / "deeper");
  REQUIRE(save_tpm_state(folder.path, kDomain).ok());
  CHECK_FALSE(fs::exists(saved / "tpm2" / "link"));
  CHECK_FALSE(fs::exists(saved / "tpm2" / "deeper"));
  fs::remove_all(state);
  std::ofstream(state) << "not a directory";
  CHECK_FALSE(restore_tpm_state(folder.path, kDomain).ok());
  fs::remove(state);
  REQUIRE(restore_tpm_state(folder.path, kDomain).ok());
  CHECK(read() == "secret");
}

}  // namespace tpm_state_test
