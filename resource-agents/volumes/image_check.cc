#include "resource-agents/volumes/image_check.h"

#include <filesystem>
#include <map>
#include <mutex>
#include <tuple>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/os/image_file.h"
#include "resource-agents/block/image/destination.h"
#include "resource-agents/volumes/image_rules.h"
#include "resource-agents/volumes/volume_store.h"

namespace clusterd::volumes {
namespace {

// An inquiry must be answered within seconds, so it does not read all of a larger image.
constexpr std::uint64_t kLargestDigestedImage = 128U << 20;

struct SoundImage {
  ImageFormat format = ImageFormat::raw;
  std::uint64_t size = 0;
  Digest content{};
};

// Thirty VMs from one image need one check on each node.
class SoundImages {
 public:
  using Key = std::tuple<std::string, Digest, std::optional<ImageFormat>>;

  std::optional<SoundImage> find(const Key& key) {
    const std::lock_guard lock(mutex_);
    const auto found = images_.find(key);
    return found == images_.end() ? std::nullopt : std::optional(found->second);
  }
  void store(const Key& key, const SoundImage& image) {
    const std::lock_guard lock(mutex_);
    if (images_.size() >= kMaxAskedImages) images_.clear();
    images_.insert_or_assign(key, image);
  }

 private:
  std::mutex mutex_;
  std::map<Key, SoundImage> images_;
};

// It is never destroyed, because the thread of a job can outlive main().
SoundImages& sound_images() {
  static auto& images = *new SoundImages;
  return images;
}

Result<ImageFile> open_image_file(const block::DiskImage& image) {
  const block::ActingAs acting(image.user);
  return ImageFile::open(image.path);
}

block::DiskImage with_format(block::DiskImage image, ImageFormat format) {
  image.format = yaml_value(format);
  image.options["driver"] = image.format;
  if (format == ImageFormat::qcow2) image.options["backing"] = nullptr;
  return image;
}

// Returns the bytes that a guest would see. Fails if the image refers to another file.
Result<std::uint64_t> standalone_size(const block::JobContext& context, block::DiskImage image) {
  image.options.erase("backing");
  const auto info = block::query_qemu_img(context, image, "info", {image.name()});
  if (!info) return info.error();
  if (const Status alone = check_standalone(info.value(), image.path); !alone) return alone.error();
  return info.value().value("virtual-size", std::uint64_t{0});
}

// Runs a function of image_rules.h. Fails if the file cannot be read, or if the job is cancelled.
Result<ImageResult> evaluate_file(const block::JobContext& context, const ImageFile& file,
                                  const std::function<ImageResult(const ImageBytes&)>& evaluate) {
  Status readable = ok_status();
  const auto read = [&](std::uint64_t offset, std::size_t length) {
    if (readable && context.cancelled()) readable = Error{"the job was cancelled"};
    auto bytes = readable ? file.read(offset, length) : readable.error();
    if (bytes) return std::move(bytes).value();
    readable = bytes.error();
    return std::string();
  };
  const ImageResult result = evaluate({file.fingerprint().bytes, read});
  if (!readable) return readable.error();
  return result;
}

// Adds QEMU's opinion to a result. Fails for a fault of either.
Result<SoundImage> confirm_result(const block::JobContext& context, const block::DiskImage& raw,
                                  const ImageFile& file, ImageResult result) {
  const auto fault = [&] {
    return Error{describe_fault(result, raw.path, file.fingerprint().bytes)};
  };
  if (result.fault != ImageFault::none) return fault();
  const block::DiskImage image = with_format(raw, result.format);
  const auto size = standalone_size(context, image);
  if (!size) return size.error();
  if (size.value() == 0) result.fault = ImageFault::empty;
  if (result.format == ImageFormat::qcow2) {
    const auto check = block::check_qcow2(context, image);
    if (!check) return check.error();
    result = evaluate_qcow2_check(result, check.value());
  }
  if (result.fault != ImageFault::none) return fault();
  return SoundImage{result.format, size.value()};
}

Result<SoundImage> examine_image(const block::JobContext& context, const block::DiskImage& raw,
                                 const ImageFile& file, std::optional<ImageFormat> declared) {
  // The sandbox refuses a doubtful link, whose target no result may describe.
  if (const auto opened = standalone_size(context, raw); !opened) return opened.error();
  const auto result = evaluate_file(context, file, [&](const ImageBytes& bytes) {
    return evaluate_image(raw.path, declared, bytes);
  });
  return result ? confirm_result(context, raw, file, result.value()) : result.error();
}

CheckedImage refuse_image(CheckCause cause, const Error& error, const ImageFingerprint& file = {}) {
  return {{.cause = cause,
           .detail = sanitize_line(error.message, kVolumeDetailLimit),
           .fingerprint = file}};
}

}  // namespace

Status check_standalone(const nlohmann::json& info, const std::string& path) {
  for (const char* key : {"/backing-filename", "/format-specific/data/data-file"}) {
    const nlohmann::json::json_pointer other(key);
    if (info.contains(other)) return Error{path + " refers to the file " + info.at(other).dump()};
  }
  return ok_status();
}

Result<block::DiskImage> locate_image(const block::JobContext& context, const std::string& path) {
  const std::filesystem::path file(path);
  auto found = find_volume(context.session, {.directory = file.parent_path()}, "image", "");
  if (!found) return found;
  block::DiskImage image = std::move(found).value();
  image.path = path;
  image.options["file"] = {{"driver", "file"}, {"filename", path}};
  image.confinement = block::Confinement::read_only;
  return image;
}

CheckedImage check_source_image(const block::JobContext& context, const std::string& path,
                                std::optional<ImageFormat> declared,
                                const ImageFingerprint& wanted) {
  auto located = locate_image(context, path);
  if (!located) return refuse_image(CheckCause::undetermined, located.error());
  block::DiskImage raw = std::move(located).value();
  const auto opened = open_image_file(raw);
  if (!opened) {
    const bool is_private = path.starts_with("/tmp/") || path.starts_with("/var/tmp/");
    const char* hint = is_private ? ". The daemon has its own /tmp and /var/tmp" : "";
    return refuse_image(CheckCause::missing, Error{opened.error().message + hint});
  }
  const ImageFile& file = opened.value();
  if (file.is_device()) raw.options["file"]["driver"] = "host_device";
  ImageFingerprint found = file.fingerprint();
  const SoundImages::Key key(path, found.inode, declared);
  const std::optional<SoundImage> known = sound_images().find(key);
  if (known) found.content = known->content;
  const bool needs_content =
      wanted.is_set()
          ? wanted.bytes == found.bytes && wanted.content != Digest{} && !wanted.matches(found)
          : found.bytes <= kLargestDigestedImage;
  if (needs_content && found.content == Digest{}) {
    const auto content = file.digest(context.cancelled);
    if (!content) return refuse_image(CheckCause::undetermined, content.error());
    found.content = content.value();
  }
  if (wanted.is_set() && !wanted.matches(found)) {
    return refuse_image(CheckCause::missing,
                        Error{path + " is not the file that the command has found there. It has " +
                              "changed, or differs between the hosts"});
  }
  if (const Status idle = block::check_not_written(raw); !idle) {
    return refuse_image(CheckCause::rejected, idle.error(), found);
  }
  const auto sound = known ? *known : examine_image(context, raw, file, declared);
  if (context.cancelled()) {
    return refuse_image(CheckCause::undetermined, Error{"the job was cancelled"});
  }
  CheckedImage checked{{.fingerprint = found}, raw};
  Status usable = check_image_unchanged(checked);
  if (usable && !sound) usable = sound.error();
  if (!usable) return refuse_image(CheckCause::rejected, usable.error(), found);
  checked.answer.size = sound.value().size;
  checked.image = with_format(std::move(raw), sound.value().format);
  if (file.shows_changes()) {
    sound_images().store(key, {sound.value().format, sound.value().size, found.content});
  }
  return checked;
}

Status check_image_unchanged(const CheckedImage& checked) {
  const auto file = open_image_file(checked.image);
  if (file && file.value().fingerprint().inode == checked.answer.fingerprint.inode) {
    return ok_status();
  }
  return Error{checked.image.path + " has changed while it was read. Repeat the command when the " +
               "file is complete"};
}

Status check_existing_volume(const block::JobContext& context, const block::DiskImage& volume,
                             std::optional<ImageFormat> declared, bool has_used) {
  const ImageFormat format = volume.format == "qcow2" ? ImageFormat::qcow2 : ImageFormat::raw;
  if (volume.path.empty() || (declared == ImageFormat::raw && format == ImageFormat::raw)) {
    return ok_status();
  }
  const auto file = open_image_file(volume);
  if (!file) return file.error();
  const bool is_trusted = has_used || !block::check_not_written(volume);
  if (is_trusted && (format == ImageFormat::qcow2 || file.value().is_device())) return ok_status();
  const auto result = evaluate_file(context, file.value(), [&](const ImageBytes& bytes) {
    return evaluate_volume(format, bytes);
  });
  if (!result) return result.error();
  const ImageFault fault = result.value().fault;
  if (is_trusted && fault != ImageFault::qcow2_named_raw) return ok_status();
  if (format == ImageFormat::raw && fault == ImageFault::none) return ok_status();
  block::DiskImage confined = volume;
  confined.confinement = block::Confinement::read_only;
  const auto sound = confirm_result(context, confined, file.value(), result.value());
  return sound ? ok_status() : sound.error();
}

}  // namespace clusterd::volumes
