// Evaluates files that the real tools have written, whole and broken off.
#include "resource-agents/volumes/image_rules.h"

#include "tests/support/catch.h"
#include "tests/support/replica_bench.h"

namespace clusterd::volumes::image_rules_test {
namespace {

using Tools = test::ReplicaBench;
using enum ImageFault;

constexpr std::size_t kMiB = 1U << 20;

ImageBytes bytes_of(std::string_view content) {
  return {content.size(), [content](std::uint64_t offset, std::size_t length) {
            return std::string(content.substr(std::min(offset, content.size()), length));
          }};
}

ImageFault fault_of(std::string_view content, std::optional<ImageFormat> declared = {},
                    const char* path = "/disk.img") {
  return evaluate_image(path, declared, bytes_of(content)).fault;
}

std::string with_number(std::string content, std::size_t at, std::uint64_t number,
                        std::size_t width) {
  for (std::size_t i = 0; i < width; ++i) content[at + i] = static_cast<char>(number >> (8 * i));
  return content;
}

std::string boot_disk() {
  return std::string(kMiB, '\0').replace(510, 2, "\x55\xaa");
}

// Runs a shell command in a directory with the disk `raw`, and returns the file `out`.
std::string output_of(const std::string& command) {
  const test::TemporaryFolder folder;
  std::string disk = boot_disk();
  for (std::uint32_t number = 1; disk.size() < 2 * kMiB + 4608;) {
    disk += static_cast<char>('a' + (number = number * 1103515245 + 12345) / 65536 % 26);
  }
  std::ofstream(folder.path + "/raw") << disk;
  Tools::run({"sh", "-ec", "PATH=$PATH:/usr/sbin; cd " + folder.path + "; " + command});
  return Tools::read(folder.path + "/out");
}

TEST_CASE("A qcow2 image that lacks any of its data is incomplete") {
  const std::string options = GENERATE(
      "", "-c", "-c -ocompression_type=zstd", "-ocompat=0.10", "-opreallocation=metadata",
      "-opreallocation=full", "-oextended_l2=on", "-ocluster_size=4k", "-c -ocluster_size=2M");
  INFO(options);
  const std::string image = output_of("qemu-img convert -fraw -Oqcow2 " + options + " raw out");
  const ImageResult whole = evaluate_image("/disk.img", {}, bytes_of(image));
  CHECK(whole.fault == none);
  CHECK(whole.format == ImageFormat::qcow2);
  // The last cluster of the guest has 4608 bytes.
  const std::size_t end = whole.extent.bytes;
  REQUIRE(end + 65536 > image.size());
  CHECK(std::string_view(image).substr(end).find_first_not_of('\0') == std::string_view::npos);
  for (const std::size_t length :
       {end - 1, end - 512, end - 4096, end / 2, std::size_t{104}, std::size_t{8}}) {
    CHECK(fault_of(std::string_view(image).substr(0, length)) == incomplete);
  }
}

TEST_CASE("A qcow2 image without data ends with its first table") {
  const std::string image = output_of("qemu-img create -fqcow2 out 10G");
  CHECK(fault_of(image) == none);
  CHECK(fault_of(image.substr(0, image.size() - 1)) == incomplete);
}

TEST_CASE("Impossible qcow2 headers and overlapping tables are damage") {
  const std::string image = output_of("qemu-img convert -fraw -Oqcow2 raw out");
  CHECK(fault_of(with_number(image, 23, 64, 1)) == damaged);
  CHECK(fault_of(with_number(image, 36, 0xff, 1)) == damaged);
  CHECK(fault_of(with_number(image, 40, 0xff, 1)) == damaged);
  constexpr std::size_t kFirstLevel = 3 * 65536;
  std::string repeated = with_number(image, 39, 200, 1);
  for (std::size_t entry = 1; entry < 200; ++entry) {
    repeated.replace(kFirstLevel + 8 * entry, 8, image, kFirstLevel, 8);
  }
  CHECK(fault_of(repeated) == damaged);
}

TEST_CASE("The findings of qemu-img reject an image, except for mere leaks") {
  const auto checked = [](const nlohmann::json& findings, bool has_empty_table = false) {
    return evaluate_qcow2_check({.extent = {.has_empty_table = has_empty_table}}, findings).fault;
  };
  CHECK(checked({{"check-errors", 0}}, true) == none);
  CHECK(checked({{"check-errors", 0}, {"leaks", 3}}) == none);
  CHECK(checked({{"check-errors", 0}, {"leaks", 3}}, true) == unwritten);
  CHECK(checked({{"check-errors", 0}, {"corruptions", 1}}) == damaged);
  CHECK(checked({{"check-errors", 1}}) == damaged);
  CHECK(checked(nlohmann::json::object()) == damaged);
}

TEST_CASE("A raw image must be as long as its file system") {
  const std::string command =
      GENERATE("truncate -s 8M out; mkfs.ext4 -q out",
               "truncate -s 8M out; mkfs.ext2 -q -b4096 out", "truncate -s 1M out; mkswap out",
               "mformat -C -i out -t 4 -h 64 -s 32 ::", "xorrisofs -quiet -no-pad -o out raw");
  INFO(command);
  const std::string image = output_of(command);
  CHECK(fault_of(image) == none);
  CHECK(fault_of(image.substr(0, image.size() * 9 / 10)) == incomplete);
  CHECK(evaluate_volume(ImageFormat::raw, bytes_of(image.substr(0, kMiB / 2))).fault == incomplete);
}

TEST_CASE("A raw image must be as long as its partition table") {
  const auto partitioned = [](std::uint64_t sectors) {
    const std::string typed = with_number(boot_disk(), 462 + 4, 0x83, 1);
    return with_number(with_number(typed, 462 + 8, 48, 4), 462 + 12, sectors, 4);
  };
  CHECK(fault_of(boot_disk()) == none);
  CHECK(fault_of(partitioned(2000)) == none);
  CHECK(fault_of(partitioned(2001)) == incomplete);
  const std::size_t sector = GENERATE(512U, 4096U);
  // The protective partition may be larger than the disk.
  const std::string gpt = partitioned(0xffffffff).replace(sector, 8, "EFI PART");
  CHECK(fault_of(with_number(gpt, sector + 32, kMiB / sector - 1, 8)) == none);
  CHECK(fault_of(with_number(gpt, sector + 32, kMiB / sector, 8)) == incomplete);
}

TEST_CASE("Archives and other formats are named") {
  const auto [command, fault, name] = GENERATE(table<std::string, ImageFault, std::string>({
      {"gzip -1 <raw >out", archive, "gzip"},
      {"xz -0 <raw >out", archive, "xz"},
      {"zstd <raw >out", archive, "zstd"},
      {"lz4 <raw >out", archive, "lz4"},
      {"tar -cf out raw", archive, "tar or OVA"},
      {"qemu-img convert -fraw -Ovmdk raw out", other_format, "VMDK"},
      {"qemu-img convert -fraw -Ovmdk -osubformat=monolithicFlat raw out", other_format, "VMDK"},
      {"qemu-img convert -fraw -Ovhdx raw out", other_format, "VHDX"},
      {"qemu-img convert -fraw -Ovpc raw out", other_format, "VHD"},
      {"qemu-img convert -fraw -Ovdi raw out", other_format, "VDI"},
      {"qemu-img convert -fraw -Oqed raw out", other_format, "QED"},
      {"qemu-img convert -fraw -Oqcow raw out", other_format, "qcow"},
      {"qemu-img convert -fraw -Oparallels raw out", other_format, "Parallels"},
  }));
  INFO(command);
  const std::string file = output_of(command);
  for (const ImageResult& result : {evaluate_image("/disk.raw", {}, bytes_of(file)),
                                    evaluate_volume(ImageFormat::raw, bytes_of(file))}) {
    CHECK(result.fault == fault);
    CHECK(result.found == name);
  }
}

TEST_CASE("Other files are images only if they are declared as raw") {
  CHECK(fault_of("\xef\xbb\xbf\n<!DOCTYPE html><title>404</title>") == web_page);
  CHECK(fault_of("<?xml version='1.0'?><Error>AccessDenied</Error>") == web_page);
  CHECK(fault_of("404: Not Found", {}, "/disk.raw") == not_a_disk);
  CHECK(fault_of(std::string(kMiB, '\0')) == not_a_disk);
  CHECK(fault_of("", ImageFormat::raw) == empty);
  CHECK(fault_of(boot_disk(), ImageFormat::qcow2) == not_qcow2);
}

TEST_CASE("A disk that is declared as raw is never read") {
  const ImageBytes unread{kMiB, [](std::uint64_t, std::size_t) {
                            FAIL("the disk was probed");
                            return std::string();
                          }};
  const ImageResult result = evaluate_image("/disk.qcow2", ImageFormat::raw, unread);
  CHECK(result.fault == none);
  CHECK(result.format == ImageFormat::raw);
}

TEST_CASE("A qcow2 header contradicts the name of a raw file") {
  const std::string image = output_of("qemu-img create -fqcow2 out 1M");
  CHECK(fault_of(image, {}, "/disk.raw") == qcow2_named_raw);
  CHECK(fault_of(image, ImageFormat::qcow2, "/disk.raw") == none);
  CHECK(evaluate_volume(ImageFormat::raw, bytes_of(image)).fault == qcow2_named_raw);
  CHECK(evaluate_volume(ImageFormat::qcow2, bytes_of(image)).fault == none);
  CHECK(evaluate_volume(ImageFormat::qcow2, bytes_of(boot_disk())).fault == not_qcow2);
}

TEST_CASE("An existing raw volume may have any data of a guest") {
  CHECK(evaluate_volume(ImageFormat::raw, bytes_of(std::string(kMiB, 'd'))).fault == none);
  CHECK(evaluate_volume(ImageFormat::raw, bytes_of("LUKS\xba\xbe")).fault == none);
}

}  // namespace
}  // namespace clusterd::volumes::image_rules_test
