// FirmwareStore on real files. Each Host has the directories of one node.
#include "resource-agents/libvirt/stores/firmware_store.h"

#include <sys/stat.h>
#include <unistd.h>

#include <chrono>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "clusterd/base/prng.h"
#include "clusterd/model/vm/identity_mark.h"
#include "resource-agents/libvirt/files/tpm_state.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::test::firmware_store_test {
namespace {

namespace fs = std::filesystem;

const VmId kVm{*Uuid::parse("00000000-0000-4000-8000-000000000001")};
const std::string kTpm = "<devices><tpm><backend type='emulator' version='2.0'/></tpm></devices>";
const std::string kXml = "<domain><os firmware='efi'/>" + kTpm + "</domain>";

void put(const fs::path& path, const std::string& content) {
  fs::create_directories(path.parent_path());
  std::ofstream(path) << content;
}
std::string get(const fs::path& path) {
  std::ostringstream content;
  content << std::ifstream(path).rdbuf();
  return content.str();
}
std::string with_nvram(const std::string& element) {
  return "<domain><os>" + element + "</os></domain>";
}

struct Host : TemporaryFolder {
  std::string key = path + "/authkey";
  std::string vars = path + "/nvram/web_VARS.fd";
  std::string tpm = path + "/swtpm/" + kVm.str() + "/tpm2/tpm2-00.permall";
  libvirt::FirmwareStore store{{key, path + "/nvram", path + "/swtpm"}, path, [](auto&) {}};

  Host() {
    put(key, std::string(256, 'k'));
    fs::create_directory(path + "/nvram");
  }
  FirmwareCaptured capture(const std::string& xml = kXml) {
    return store.capture({kVm, 1, false, store.paths(kVm, "web", xml)});
  }
  FirmwareFiles run(const std::string& content) {
    put(vars, "vars " + content);
    put(tpm, "tpm " + content);
    const FirmwareCaptured captured = capture();
    REQUIRE(captured.problem.empty());
    return captured.files;
  }
  Status restore(const FirmwareFiles& files, const std::string& xml = kXml) {
    return store.restore(kVm, "web", xml, files);
  }
  std::set<std::string> saved() const {
    std::set<std::string> contents;
    for (const auto& entry : fs::recursive_directory_iterator(path)) {
      if (entry.is_regular_file() &&
          entry.path().string().find("/replaced/") != std::string::npos) {
        contents.insert(get(entry.path()));
      }
    }
    return contents;
  }
};

struct TwoHosts {
  Host a;
  Host b;
};

}  // namespace

TEST_CASE("firmware store: a VM starts with its variables whichever name libvirt has chosen") {
  const auto [file, content, attribute] = GENERATE(table<std::string, std::string, std::string>({
      {"/nvram/web_VARS.fd", "vars", "<nvram format=\"raw\">"},
      {"/nvram/web_VARS.raw", "vars", "<nvram format=\"raw\">"},
      {"/nvram/web_VARS.qcow2", "QFI\xfb", "<nvram format=\"qcow2\">"},
      {"/varstore/web.json", "{}", "<varstore path=\""},
  }));
  Host a;
  Host b;
  fs::create_directory(b.path + "/varstore");
  put(a.path + file, content);
  const std::string live = attribute + a.path + file + (content == "{}" ? "\"/>" : "</nvram>");
  const FirmwareFiles files = a.capture(with_nvram(live)).files;
  CHECK(b.store.select_variables("web", kXml, {}).value() == kXml);
  REQUIRE(b.restore(files).ok());
  CHECK(get(b.path + file) == content);
  const std::string started = b.store.select_variables("web", kXml, files).value();
  CHECK(started.find(attribute + b.path + file) != std::string::npos);
  // A restore point is written to the default file, so it is rejected if the VM uses another one.
  CHECK(b.store.check_new_variables("web", kXml, files, content).ok() == file.ends_with(".fd"));
  CHECK(b.store.check_new_variables("web", kXml, {}, content).ok() == (content == "vars"));
  CHECK(b.store.check_new_variables("web", with_nvram(live), files, content).ok());
}

TEST_CASE("firmware store: the next VM of a name does not get the variables of the last one") {
  Host host;
  const FirmwareFiles old = host.run("old");
  VmId next{*Uuid::parse("00000000-0000-4000-8000-000000000002")};
  SECTION("the marker names the last VM") {}
  SECTION("an earlier release has written the marker") {
    put(host.vars + ".clusterd-location", "7\n");
    CHECK_FALSE(host.store.is_foreign(next, host.vars).value());  // it may be just as old
    next.uuid = with_identity_mark(next.uuid);
  }
  CHECK_FALSE(host.store.is_foreign(kVm, host.vars).value());
  const FirmwarePaths paths{{FirmwareKind::uefi, host.vars}};
  CHECK(host.store.capture({next, 1, false, paths}).files.empty());
  REQUIRE(host.store.restore(next, "web", kXml, {}).ok());
  CHECK_FALSE(fs::exists(host.vars));
  CHECK(host.saved() == std::set<std::string>{"vars old"});

  put(host.vars, "vars next");
  CHECK(host.store.capture({next, 2, true, paths}).files.size() == 1);
  REQUIRE(host.store.forget(kVm, old).ok());
  REQUIRE(host.store.restore(next, "web", kXml, {}).ok());
  CHECK(get(host.vars) == "vars next");
}

TEST_CASE("firmware store: a running VM owns its variables, whichever VM their marker names") {
  Host host;
  const FirmwareFiles old = host.run("old");
  const VmId next{*Uuid::parse("00000000-0000-4000-8000-000000000002")};
  const auto captured = host.store.capture({next, 1, true, {{FirmwareKind::uefi, host.vars}}});
  CHECK(captured.files.at(FirmwareKind::uefi).location != old.at(FirmwareKind::uefi).location);
  CHECK_FALSE(host.store.is_foreign(next, host.vars).value());
}

TEST_CASE("firmware store: variables that are newer than their capture follow a rename") {
  Host host;
  const FirmwareFiles files = host.run("captured");
  put(host.vars, "vars newer");
  REQUIRE(host.store.restore(kVm, "shop", kXml, files).ok());
  CHECK(get(host.path + "/nvram/shop_VARS.fd") == "vars newer");
  CHECK_FALSE(fs::exists(host.vars));
}

TEST_CASE("firmware store: a renamed VM leaves the variables of the next VM of its former name") {
  Host host;
  const FirmwareFiles files = host.run("own");
  const std::uint64_t location = files.at(FirmwareKind::uefi).location.value;
  put(host.vars + ".clusterd-location", std::to_string(location) + "\n");  // of an earlier release
  const VmId next{*Uuid::parse("00000000-0000-4000-8000-000000000002")};
  put(host.vars, "vars next");
  REQUIRE(host.store.capture({next, 2, true, {{FirmwareKind::uefi, host.vars}}}).problem.empty());
  REQUIRE(host.store.restore(kVm, "shop", kXml, files).ok());
  CHECK(get(host.path + "/nvram/shop_VARS.fd") == "vars own");
  CHECK(get(host.vars) == "vars next");
}

TEST_CASE("firmware store: a qcow2 header does not change the format of raw variables") {
  Host host;
  put(host.vars, "QFI\xfb");
  CHECK_FALSE(host.store.select_variables("web", kXml, {}).ok());
}

TEST_CASE_METHOD(TwoHosts, "firmware store: the files arrive, encrypted and private") {
  const FirmwareFiles files = a.run("one");
  CHECK(a.capture().files == files);
  REQUIRE(b.restore(files).ok());
  CHECK(get(b.vars) == "vars one");
  CHECK(get(b.tpm) == "tpm one");
  CHECK(fs::status(b.tpm).permissions() == (fs::perms::owner_read | fs::perms::owner_write));
  CHECK(fs::status(fs::path(b.tpm).parent_path()).permissions() == fs::perms::owner_all);

  Host stranger;
  put(stranger.key, std::string(256, 's'));
  CHECK_FALSE(stranger.restore(files).ok());
  CHECK_FALSE(fs::exists(stranger.tpm));
}

TEST_CASE_METHOD(TwoHosts, "firmware store: content that is altered or misplaced is rejected") {
  FirmwareFiles files = a.run("one");
  CHECK_FALSE(b.store.restore(VmId{}, "web", kXml, files).ok());
  SECTION("altered") {
    files.at(FirmwareKind::uefi).content.back() ^= 1;
  }
  SECTION("truncated") {
    files.at(FirmwareKind::uefi).content.resize(3);
  }
  SECTION("of another kind") {
    files.at(FirmwareKind::uefi) = files.at(FirmwareKind::tpm2);
  }
  CHECK_FALSE(b.restore(files).ok());
  CHECK_FALSE(fs::exists(b.vars));
}

TEST_CASE_METHOD(TwoHosts, "firmware store: a file from another run loses, and is saved") {
  a.run("one");
  const FirmwareFiles files = b.run("two");
  put(a.tpm, "never logged");
  fs::last_write_time(a.tpm, fs::last_write_time(b.tpm) + std::chrono::hours(1));
  REQUIRE(a.restore(files).ok());
  CHECK(get(a.vars) == "vars two");
  CHECK(get(a.tpm) == "tpm two");
  CHECK(a.saved() == std::set<std::string>{"vars one", "never logged"});
  for (const auto& entry : fs::recursive_directory_iterator(a.path)) {
    if (!entry.is_regular_file() || get(entry.path()) != "never logged") continue;
    CHECK(entry.path().string().starts_with(a.path + "/swtpm/"));
  }
}

TEST_CASE_METHOD(TwoHosts, "firmware store: the captured file wins unless it has gone back") {
  const FirmwareFiles files = a.run("one");
  put(a.vars, "newer");
  put(a.tpm, "from a backup");
  fs::last_write_time(a.tpm, fs::last_write_time(a.tpm) - std::chrono::hours(1));
  REQUIRE(a.restore(files).ok());
  CHECK(get(a.vars) == "newer");
  CHECK(get(a.tpm) == "tpm one");
  put(a.tpm, "");
  REQUIRE(a.restore(files).ok());
  CHECK(get(a.tpm) == "tpm one");
}

TEST_CASE_METHOD(TwoHosts,
                 "firmware store: a file on shared storage is never replaced or removed") {
  const std::string xml = with_nvram("<nvram>" + a.vars + "</nvram>");
  put(a.vars, "logged");
  const FirmwareFiles files = a.capture(xml).files;
  put(a.vars, "newer");
  REQUIRE(b.restore(files, xml).ok());
  REQUIRE(b.store.forget(kVm, files).ok());
  CHECK(get(a.vars) == "newer");
}

TEST_CASE_METHOD(TwoHosts, "firmware store: a deletion removes the outdated copies") {
  FirmwareFiles files = a.run("one");
  const FirmwareFiles newest = b.run("two");
  for (auto& [kind, file] : files) file.location = newest.at(kind).location;  // a's paths
  REQUIRE(a.store.save_displaced(kVm, files).ok());
  CHECK(a.saved().size() == 2);
  REQUIRE(a.store.forget(kVm, files).ok());
  CHECK(a.saved().empty());
  CHECK(a.capture().files.empty());
}

TEST_CASE_METHOD(TwoHosts, "firmware store: earlier keys survive a rotation") {
  const FirmwareFiles old = a.run("one");
  REQUIRE(b.store.keys().ok());
  for (const Host* host : {&a, &b}) put(host->key, std::string(256, 'n'));
  CHECK(b.restore(old).ok());
  CHECK(a.capture().files.at(FirmwareKind::tpm2).key != old.at(FirmwareKind::tpm2).key);
}

TEST_CASE_METHOD(TwoHosts, "firmware store: the next key decrypts, but does not encrypt yet") {
  const FirmwareFiles old = a.run("one");
  for (const Host* host : {&a, &b}) put(host->key + ".next", std::string(256, 'n'));
  CHECK(a.capture().files.at(FirmwareKind::tpm2).key == old.at(FirmwareKind::tpm2).key);
  put(a.key, std::string(256, 'n'));
  CHECK(b.restore(a.capture().files).ok());
}

TEST_CASE_METHOD(TwoHosts, "firmware store: a state that cannot be sealed has no content") {
  std::string content = "small";
  SECTION("no key") {
    fs::remove(a.key);
  }
  SECTION("too large") {
    for (Prng prng(1); content.size() <= kFirmwareFileLimit;) {
      content += static_cast<char>(prng.below(256));
    }
  }
  put(a.vars, content);
  const FirmwareCaptured captured = a.capture();
  CHECK_FALSE(captured.problem.empty());
  CHECK(captured.files.at(FirmwareKind::uefi).content.empty());
}

TEST_CASE_METHOD(TwoHosts, "firmware store: only regular files and trusted links are used") {
  const FirmwareFiles files = a.run("one");
  const std::string victim = b.path + "/etc/web_VARS.fd";
  put(victim, "secret");
  const fs::path link = GENERATE(true, false) ? b.vars : b.path + "/nvram";
  fs::remove(link);
  fs::create_symlink(link == b.vars ? victim : b.path + "/etc", link);
  CHECK(b.capture().files.size() == 1);
  if (::geteuid() == 0) {  // only root can give a link to another user
    REQUIRE(::lchown(link.c_str(), 65534, 65534) == 0);
    CHECK(b.capture().files.empty());
    CHECK_FALSE(b.restore(files).ok());
    CHECK(get(victim) == "secret");
  }
  fs::remove(a.vars);
  REQUIRE(::mkfifo(a.vars.c_str(), 0600) == 0);
  CHECK_FALSE(a.capture().problem.empty());
}

TEST_CASE_METHOD(TwoHosts, "firmware store: a TPM that only the hook has kept is captured") {
  const FirmwareFiles before = a.run("one");
  put(a.tpm, "last");
  REQUIRE(libvirt::save_tpm_state(a.path + "/swtpm", kVm.uuid).ok());
  fs::remove_all(a.path + "/swtpm/" + kVm.str());
  const FirmwareFiles files = a.capture().files;
  CHECK(files.at(FirmwareKind::tpm2).location == before.at(FirmwareKind::tpm2).location);
  REQUIRE(b.restore(files).ok());
  CHECK(get(b.tpm) == "last");
}

TEST_CASE_METHOD(TwoHosts, "firmware store: variables follow a new path if they fit its template") {
  const FirmwareFiles files = a.run("one");
  const bool fits = GENERATE(true, false);
  put(b.path + "/template", fits ? "8 bytes." : "more than 8 bytes");
  const auto xml = with_nvram("<nvram template='" + b.path + "/template'>" + b.vars + "</nvram>");
  REQUIRE(b.restore(files, xml).ok());
  CHECK(fs::exists(b.vars) == fits);
}

TEST_CASE_METHOD(TwoHosts, "firmware store: the paths are those that libvirt uses") {
  const auto vars = [&](const std::string& element) {
    FirmwarePaths paths = a.store.paths(kVm, "web", with_nvram(element));
    return paths[FirmwareKind::uefi];
  };
  CHECK(vars("<loader type='pflash' readonly='yes'>/code</loader>") == a.vars);
  CHECK(vars("<nvram type='file'><source file='/v'/></nvram>") == "/v");
  CHECK(vars("<nvram type='network'><source protocol='rbd' name='p/v'/></nvram>").empty());
  CHECK(vars("<loader type='pflash' readonly='yes' stateless='yes'>/code</loader>").empty());
  CHECK(vars("<loader type='rom'>/bios</loader>").empty());
  const std::string old =
      "<domain><devices><tpm><backend type='emulator' version='1.2'/></tpm></devices></domain>";
  CHECK(a.store.paths(kVm, "web", old).at(FirmwareKind::tpm1).ends_with("/tpm1.2/tpm-00.permall"));
}

}  // namespace clusterd::test::firmware_store_test
