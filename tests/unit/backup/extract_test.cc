#include "clusterd/backup/files/extract.h"

#include <filesystem>

#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::extract_test {
namespace {

using files::GuestFile;
using Kind = GuestFile::Kind;
namespace fs = std::filesystem;

// What a parser could report after a guest has taken it over. Every directory has `entries`.
struct HostileFilesystem : files::GuestFilesystem {
  test::TemporaryFolder folder;
  std::vector<GuestFile> entries;
  std::string content = "data";

  Result<std::vector<GuestFile>> list(const GuestFile&) override { return entries; }
  Status read(const GuestFile&, const files::ByteSink& sink) override { return sink(content); }
  bool extract() {
    const auto done = files::extract(*this, {.name = "top"}, folder.path, [](const auto&) {});
    return done.ok() && done.value().failed == 0;
  }
};

}  // namespace

TEST_CASE_METHOD(HostileFilesystem, "extract: a name cannot leave the directory") {
  entries = {{GENERATE("../escaped", "..", ".", ""), Kind::file, 4}};
  CHECK_FALSE(extract());
  CHECK_FALSE(fs::exists(folder.path + "/escaped"));
}

TEST_CASE_METHOD(HostileFilesystem, "extract: a link is not followed by a file of the same name") {
  entries = {{.name = "a", .kind = Kind::link, .link_target = "../escaped"}, {"a", Kind::file, 4}};
  CHECK_FALSE(extract());
  CHECK_FALSE(fs::exists(folder.path + "/escaped"));
}

TEST_CASE_METHOD(HostileFilesystem, "extract: a directory that contains itself is an error") {
  entries = {{"again"}};
  CHECK_FALSE(extract());
}

TEST_CASE_METHOD(HostileFilesystem, "extract: hostile entries do not stop the files after them") {
  entries = {{std::string(300, 'x'), Kind::file, 4},
             {"a/b", Kind::file, 4},
             {.name = "left", .handle = "7"},
             {.name = "right", .handle = "7"},
             {"wanted", Kind::file, 4}};
  CHECK_FALSE(extract());
  CHECK(fs::file_size(folder.path + "/top/wanted") == 4);
}

TEST_CASE_METHOD(HostileFilesystem, "extract: a file of the wrong size is not kept") {
  entries = {{"a", Kind::file, GENERATE(3U, 5U)}};
  CHECK_FALSE(extract());
  CHECK_FALSE(fs::exists(folder.path + "/top/a"));
}

TEST_CASE_METHOD(HostileFilesystem, "extract: no device or setuid file, and no overwriting") {
  entries = {{"a", Kind::file, 4, 06777}, {"device", Kind::other}};
  REQUIRE(extract());
  CHECK(fs::status(folder.path + "/top/a").permissions() == fs::perms(0755));
  CHECK_FALSE(fs::exists(folder.path + "/top/device"));
  CHECK_FALSE(extract());
}

}  // namespace clusterd::extract_test
