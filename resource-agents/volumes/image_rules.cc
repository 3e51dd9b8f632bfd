#include "resource-agents/volumes/image_rules.h"

#include <fmt/core.h>

#include <array>

namespace clusterd::volumes {
namespace {

using namespace std::string_view_literals;

struct FileSignature {
  std::size_t offset;
  std::string_view bytes;
  ImageFault fault;
  std::string_view name;
};

constexpr std::size_t kSignatureBytes = 512;
constexpr auto kFileSignatures = std::to_array<FileSignature>({
    {0, "\x1f\x8b\x08", ImageFault::archive, "gzip"},
    {0, "\3757zXZ", ImageFault::archive, "xz"},
    {0, "\x28\xb5\x2f\xfd", ImageFault::archive, "zstd"},
    {0, "BZh", ImageFault::archive, "bzip2"},
    {0, "\x04\x22\x4d\x18", ImageFault::archive, "lz4"},
    {0, "\x89LZO", ImageFault::archive, "lzop"},
    {0, "PK\3\4", ImageFault::archive, "zip"},
    {0, "7z\xbc\xaf", ImageFault::archive, "7z"},
    {0, "Rar!\x1a", ImageFault::archive, "rar"},
    {0, "VMA\0"sv, ImageFault::archive, "VMA"},
    {257, "ustar", ImageFault::archive, "tar or OVA"},
    {0, "KDMV", ImageFault::other_format, "VMDK"},
    {0, "COWD", ImageFault::other_format, "VMDK"},
    {0, "# Disk DescriptorFile", ImageFault::other_format, "VMDK"},
    {0, "vhdxfile", ImageFault::other_format, "VHDX"},
    {0, "conectix", ImageFault::other_format, "VHD"},
    {64, "\x7f\x10\xda\xbe", ImageFault::other_format, "VDI"},
    {0, "QED\0"sv, ImageFault::other_format, "QED"},
    {0, "QFI\xfb\0\0\0\1"sv, ImageFault::other_format, "qcow"},
    {0, "WithoutFreeSpace", ImageFault::other_format, "Parallels"},
    {0, "WithouFreSpacExt", ImageFault::other_format, "Parallels"},
    {0, "LUKS\xba\xbe", ImageFault::other_format, "LUKS"},
});

bool is_web_page(std::string_view start) {
  if (start.starts_with("\xef\xbb\xbf")) start.remove_prefix(3);
  const std::size_t first = start.find_first_not_of(" \t\r\n");
  return first != std::string_view::npos && start[first] == '<' &&
         start.find('\0') == std::string_view::npos;
}

// Returns the format that the file appears to have, or why it has neither.
ImageResult recognize_file(const ImageBytes& image) {
  const std::string start = image.read(0, kSignatureBytes);
  for (const FileSignature& known : kFileSignatures) {
    if (known.offset >= start.size()) continue;
    if (!std::string_view(start).substr(known.offset).starts_with(known.bytes)) continue;
    return {.fault = known.fault, .found = known.name};
  }
  if (start.starts_with("QFI\xfb")) return {.format = ImageFormat::qcow2};
  return {.fault = is_web_page(start) ? ImageFault::web_page : ImageFault::none};
}

ImageResult evaluate_length(ImageFormat format, const ImageBytes& image) {
  const bool is_raw = format == ImageFormat::raw;
  const auto extent = is_raw ? raw_disk_extent(image) : qcow2_extent(image);
  if (!extent) return {is_raw ? ImageFault::not_a_disk : ImageFault::damaged, format};
  const bool is_short = extent->bytes > image.size;
  return {is_short ? ImageFault::incomplete : ImageFault::none, format, {}, *extent};
}

std::string describe_shortfall(const ImageResult& result, std::uint64_t size) {
  constexpr std::uint64_t kSector = 512;
  std::string text = fmt::format(
      "is incomplete: it has {} bytes, but its {} needs at least {}. Download or copy it again",
      size, result.extent.source, result.extent.bytes);
  // Unlike qemu-img, a compressing backup job of QEMU does not fill the last sector.
  if (result.format == ImageFormat::qcow2 && result.extent.bytes - size < kSector) {
    text += ". Only if its checksum is right, pad it with `truncate -s %512`";
  }
  return text;
}

}  // namespace

ImageResult evaluate_image(std::string_view path, std::optional<ImageFormat> declared,
                           const ImageBytes& image) {
  if (image.size == 0) return {ImageFault::empty};
  // A guest can write any header to its raw disk.
  if (declared == ImageFormat::raw) return {};
  const ImageResult seen = recognize_file(image);
  if (seen.fault != ImageFault::none) return seen;
  if (declared && seen.format != ImageFormat::qcow2) return {ImageFault::not_qcow2};
  if (!declared && seen.format == ImageFormat::qcow2 && path.ends_with(".raw")) {
    return {ImageFault::qcow2_named_raw};
  }
  return evaluate_length(seen.format, image);
}

ImageResult evaluate_volume(ImageFormat format, const ImageBytes& image) {
  const ImageResult seen = recognize_file(image);
  // A guest may have encrypted its whole disk.
  if (seen.fault != ImageFault::none && seen.found != "LUKS") return seen;
  if (seen.format != format) {
    return {format == ImageFormat::raw ? ImageFault::qcow2_named_raw : ImageFault::not_qcow2};
  }
  const ImageResult result = evaluate_length(format, image);
  return result.fault == ImageFault::not_a_disk ? ImageResult{} : result;
}

ImageResult evaluate_qcow2_check(ImageResult result, const nlohmann::json& check) {
  if (check.value("corruptions", 0) != 0 || check.value("check-errors", 1) != 0) {
    result.fault = ImageFault::damaged;
  } else if (check.value("leaks", 0) != 0 && result.extent.has_empty_table) {
    // Leaks alone are harmless, and follow any crash of QEMU.
    result.fault = ImageFault::unwritten;
  }
  return result;
}

std::string describe_fault(const ImageResult& result, const std::string& path, std::uint64_t size) {
  constexpr std::string_view kDeclareRaw = "declare `format: raw` (`vm create --format raw`)";
  switch (result.fault) {
    case ImageFault::none:
      break;
    case ImageFault::empty:
      return path + " is empty";
    case ImageFault::web_page:
      return path + " is an HTML or XML page, such as the error of a web server, and not a disk. " +
             "Download the image again";
    case ImageFault::archive:
      return fmt::format("{} is an archive ({}). Unpack it first", path, result.found);
    case ImageFault::other_format:
      return fmt::format("{} has the format {}. Convert it with `qemu-img convert -O qcow2`", path,
                         result.found);
    case ImageFault::qcow2_named_raw:
      return fmt::format(
          "{} seems to be a qcow2 image, so its name must end in .qcow2. If it is a raw disk, {}",
          path, kDeclareRaw);
    case ImageFault::not_qcow2:
      return path + " is not a qcow2 image";
    case ImageFault::not_a_disk:
      return fmt::format(
          "{} is not a qcow2 image, and has no partition table, boot sector or known file system. "
          "If it is a raw disk, {}",
          path, kDeclareRaw);
    case ImageFault::incomplete:
      return path + " " + describe_shortfall(result, size);
    case ImageFault::damaged:
      return path + " is a damaged qcow2 image, as `qemu-img check` shows. Download or copy it " +
             "again";
    case ImageFault::unwritten:
      return path + " is incomplete: a table is blank, and `qemu-img check` finds data that no " +
             "table refers to. Download or copy it again";
  }
  return "";
}

}  // namespace clusterd::volumes
