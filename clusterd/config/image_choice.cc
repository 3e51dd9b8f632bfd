#include "clusterd/config/image_choice.h"

#include <algorithm>
#include <vector>

#include "clusterd/model/config/storage_queries.h"
#include "clusterd/notices/images.h"

namespace clusterd::config {
namespace {

using ImageChoice = std::variant<ImageAnswer, Notice>;
using NodeImage = std::pair<std::string, ImageAnswer>;

ImageChoice accept_image(const NodeImage& chosen, const ImageFingerprint& fingerprint) {
  ImageAnswer answer = chosen.second;
  if (answer.cause != CheckCause::none) return notice::image_rejected(chosen.first, answer.detail);
  answer.fingerprint = fingerprint;
  return answer;
}

std::vector<std::string> nodes_with_image(const std::vector<NodeImage>& files) {
  std::vector<std::string> nodes;
  nodes.reserve(files.size());
  for (const NodeImage& file : files) nodes.push_back(file.first);
  return nodes;
}

// Returns nullopt if no node can have that file.
std::optional<ImageChoice> choose_local_image(const std::vector<NodeImage>& files,
                                              const ImageFingerprint& local) {
  for (const NodeImage& file : files) {
    ImageFingerprint same = file.second.fingerprint;
    if (!same.matches(local)) continue;
    if (same.content == Digest{}) same.content = local.content;
    return accept_image(file, same);
  }
  // A node has not read all of a large file. Its job does, and copies it only if it matches.
  for (const NodeImage& file : files) {
    const ImageFingerprint& unread = file.second.fingerprint;
    if (unread.bytes == local.bytes && unread.content == Digest{} && local.content != Digest{}) {
      return accept_image(file, local);
    }
  }
  return std::nullopt;
}

}  // namespace

ImageChoice choose_image(const std::string& path, const std::map<std::string, ImageAnswer>& answers,
                         bool all_answered, const std::string& origin,
                         const std::optional<ImageFingerprint>& local) {
  std::vector<NodeImage> files;  // that of `origin` is the first
  std::string absence;
  for (const auto& [node, answer] : answers) {
    if (answer.cause == CheckCause::missing) {
      if (absence.empty() || node == origin) absence = answer.detail;
    } else if (answer.cause == CheckCause::none || answer.cause == CheckCause::rejected) {
      files.emplace(node == origin ? files.begin() : files.end(), node, answer);
    } else {
      all_answered = false;
    }
  }
  if (local) {
    if (auto chosen = choose_local_image(files, *local)) return *chosen;
  } else if (!files.empty()) {
    const ImageFingerprint& first = files.front().second.fingerprint;
    const auto is_same = [&](const NodeImage& one) {
      return one.second.fingerprint.matches(first);
    };
    if (files.front().first != origin && !std::ranges::all_of(files, is_same)) {
      return notice::image_ambiguous(path, nodes_with_image(files));
    }
    return accept_image(files.front(), first);
  }
  if (!all_answered || answers.empty()) {
    return ImageAnswer{.cause = CheckCause::undetermined,
                       .fingerprint = local.value_or(ImageFingerprint{})};
  }
  if (!files.empty()) return notice::image_differs_from_local(path, nodes_with_image(files));
  return (local ? notice::image_only_here : notice::image_missing)(path, absence);
}

std::string absolute_image_path(const std::filesystem::path& path) {
  const std::filesystem::path whole = std::filesystem::absolute(path);
  std::filesystem::path resolved;
  for (const std::filesystem::path& part : whole) {
    std::error_code unreadable;  // then the nodes report that the file is missing
    if (part == ".." && std::filesystem::is_symlink(resolved, unreadable)) {
      const auto target = std::filesystem::canonical(resolved, unreadable);
      if (unreadable) return whole;
      resolved = target;
    }
    if (part == "..") {
      resolved = resolved.parent_path();
    } else if (part != ".") {
      resolved /= part;
    }
  }
  return resolved;
}

std::optional<Notice> check_disk_format(const DeclaredDisk& disk, const StoragePool& pool) {
  if (!disk.format || !disk.image.empty()) return std::nullopt;
  if (!disk.from.empty()) return notice::image_format_unused();
  const std::string format(volume_format(pool, disk.volume));
  if (format == yaml_value(*disk.format)) return std::nullopt;
  return notice::image_format_contradicts_volume(disk.volume, format);
}

}  // namespace clusterd::config
