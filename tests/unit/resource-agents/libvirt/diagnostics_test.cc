#include "resource-agents/libvirt/guest/diagnostics.h"

#include <png.h>
#include <sys/stat.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>

#include "resource-agents/libvirt/guest/screenshot.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace diagnostics_test {

using namespace clusterd;
using namespace clusterd::libvirt;
namespace fs = std::filesystem;

namespace {

VmId vm(char last) {
  return VmId{*Uuid::parse(std::string("11111111-2222-3333-4444-55555555555") + last)};
}

mode_t mode_of(const fs::path& path) {
  struct stat found {};
  REQUIRE(::stat(path.c_str(), &found) == 0);
  return found.st_mode & 07777;
}

// Creates an earlier set of the given size.
void keep(const test::TemporaryFolder& folder, VmId id, const std::string& name,
          std::uint64_t size) {
  const fs::path path = fs::path(folder.path) / "diagnostics" / id.str() / name;
  fs::create_directories(path);
  std::ofstream(path / "screen.png") << "x";
  fs::resize_file(path / "screen.png", size);
}

std::vector<std::string> names(const DiagnosticsStore& files, VmId id) {
  std::vector<std::string> all;
  for (const SavedDiagnostics& kept : files.list(id)) all.push_back(kept.name);
  return all;
}

}  // namespace

TEST_CASE("diagnostics: the PNG has the same pixels as the screenshot") {
  const std::string pixels(
      "\x01\x02\x03\x10\x20\x30\xff\x00\x7f\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d", 18);
  const auto png = png_of_ppm("P6\n3 2\n255\n" + pixels);
  REQUIRE(png);
  png_image image{};
  image.version = PNG_IMAGE_VERSION;
  REQUIRE(png_image_begin_read_from_memory(&image, png.value().data(), png.value().size()) != 0);
  CHECK(image.width == 3);
  CHECK(image.height == 2);
  image.format = PNG_FORMAT_RGB;
  std::string read(PNG_IMAGE_SIZE(image), '\0');
  REQUIRE(png_image_finish_read(&image, nullptr, read.data(), 0, nullptr) != 0);
  CHECK(read == pixels);
}

TEST_CASE("diagnostics: a malformed screenshot is rejected") {
  for (const std::string& bytes :
       {std::string(), std::string("P5\n1 1\n255\nabc"), std::string("P6\n1 1\n255\nab"),
        std::string("P6\n1 1\n255\nabcd"), std::string("P6\n0 1\n255\n"),
        std::string("P6\n99999 99999\n255\nabc"), std::string("P6\n1 1\n65535\nabcdef"),
        std::string("P6\n-1 1\n255\nabc"), std::string("P6")}) {
    CHECK_FALSE(png_of_ppm(bytes));
  }
}

TEST_CASE("diagnostics: the tail of a log has whole lines, and a FIFO does not block") {
  const test::TemporaryFolder folder;
  const std::string path = folder.path + "/serial.log";
  std::ofstream(path) << "one\ntwo\nthree\n";
  CHECK(read_log_tail(path, 100).value() == "one\ntwo\nthree\n");
  CHECK(read_log_tail(path, 10).value() == "three\n");
  REQUIRE(::mkfifo((folder.path + "/pipe").c_str(), 0600) == 0);
  CHECK_FALSE(read_log_tail(folder.path + "/pipe", 100));
  CHECK_FALSE(read_log_tail(folder.path + "/none", 100));
}

TEST_CASE("diagnostics: the files are private, and only listed files can be read") {
  const test::TemporaryFolder folder;
  DiagnosticsStore files(folder.path, 256ULL << 20);
  const auto name = files.begin(vm('1'));
  REQUIRE(name);
  REQUIRE(files.write(vm('1'), name.value(), DiagnosticsStore::kReasonFile, "it hangs\nmore\n"));
  const fs::path kept = fs::path(folder.path) / "diagnostics" / vm('1').str() / name.value();
  CHECK(mode_of(folder.path + "/diagnostics") == 0700);
  CHECK(mode_of(kept.parent_path()) == 0700);
  CHECK(mode_of(kept) == 0700);
  CHECK(mode_of(kept / "reason.txt") == 0600);
  REQUIRE(files.list(vm('1')).size() == 1);
  CHECK(files.list(vm('1')).front().reason == "it hangs");
  CHECK(files.read(vm('1'), name.value(), "reason.txt").value() == "it hangs\nmore\n");
  CHECK_FALSE(files.read(vm('1'), name.value(), "../" + name.value() + "/reason.txt"));
  CHECK_FALSE(files.read(vm('1'), "..", "reason.txt"));
  CHECK_FALSE(files.read(vm('2'), name.value(), "reason.txt"));
  CHECK_FALSE(files.write(vm('1'), name.value(), "reason.txt", "another one"));
  CHECK_FALSE(
      files.write(vm('1'), name.value(), "large", std::string(DiagnosticsStore::kMaxSetSize, 'x')));
}

TEST_CASE("diagnostics: the oldest sets are deleted to keep the per-VM and total limits") {
  const test::TemporaryFolder folder;
  constexpr std::uint64_t kSize = 16ULL << 20;
  DiagnosticsStore files(folder.path, 8 * kSize);  // two for each VM
  keep(folder, vm('1'), "20260101T000000Z", kSize);
  keep(folder, vm('1'), "20260102T000000Z", kSize);
  keep(folder, vm('2'), "20250101T000000Z", kSize);
  const auto first = files.begin(vm('1'));
  REQUIRE(first);
  CHECK(names(files, vm('1')) == std::vector<std::string>{"20260102T000000Z", first.value()});
  CHECK(names(files, vm('2')).size() == 1);
  for (char other = '3'; other <= '8'; ++other) {
    keep(folder, vm(other), "20260103T000000Z", kSize);
  }
  REQUIRE(files.begin(vm('9')));
  CHECK(names(files, vm('2')).empty());
  CHECK(names(files, vm('1')).size() == 2);
  CHECK(names(files, vm('3')).size() == 1);
}

TEST_CASE("diagnostics: a memory dump must fit the per-VM limit and is too large to send") {
  const test::TemporaryFolder folder;
  constexpr std::uint64_t kSize = 16ULL << 20;
  DiagnosticsStore files(folder.path, 16 * kSize);  // four for each VM
  keep(folder, vm('1'), "20260101T000000Z", kSize);
  const auto name = files.begin(vm('1'));
  REQUIRE(name);
  REQUIRE(files.write(vm('1'), name.value(), DiagnosticsStore::kReasonFile, "it hangs"));
  CHECK_FALSE(files.reserve(vm('1'), name.value(), "memory.elf", 3 * kSize + 1));
  CHECK(names(files, vm('1')).size() == 2);
  const auto path = files.reserve(vm('1'), name.value(), "memory.elf", 3 * kSize);
  REQUIRE(path);
  CHECK(names(files, vm('1')) == std::vector<std::string>{name.value()});
  std::ofstream(path.value()) << "x";
  fs::resize_file(path.value(), 3 * kSize);
  const auto sent = files.read(vm('1'), name.value(), "memory.elf");
  REQUIRE_FALSE(sent);
  CHECK(sent.error().message.find(path.value()) != std::string::npos);
}

TEST_CASE("diagnostics: a size limit of zero disables the store") {
  const test::TemporaryFolder folder;
  DiagnosticsStore files(folder.path, 0);
  CHECK_FALSE(files.begin(vm('1')));
  CHECK_FALSE(fs::exists(folder.path + "/diagnostics"));
}

}  // namespace diagnostics_test
