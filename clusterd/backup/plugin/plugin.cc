// The nbdkit plugin that joins the segments of a mounted restore point into a read-only disk.
//
//   nbdkit nbdkit-clusterd-plugin.so root=SNAPSHOT target=vda size=BYTES segment-size=BYTES
//   map=FILE
//
// The map has one character for each segment: '0' if it is zeros and has no file, and else '1'.
#define NBDKIT_API_VERSION 2
#include <nbdkit-plugin.h>

#include <algorithm>
#include <cstdint>
#include <fstream>
#include <span>
#include <string>
#include <string_view>

#include "clusterd/backup/mover/segment_file.h"
#include "clusterd/backup/protocol/segment_path.h"

#define THREAD_MODEL NBDKIT_THREAD_MODEL_PARALLEL

namespace {

// nbdkit keeps the strings of its command line for as long as it runs.
const char* root = nullptr;
const char* target = nullptr;
std::uint64_t size = 0;
std::uint64_t segment_size = 0;
std::string segment_map;

bool is_hole(std::uint64_t index) {
  return segment_map[index] == '0';
}

int configure(const char* key, const char* value) {
  const std::string_view name = key;
  if (name == "size") return nbdkit_parse_uint64_t(key, value, &size);
  if (name == "segment-size") return nbdkit_parse_uint64_t(key, value, &segment_size);
  if (name == "map") {
    std::ifstream(value) >> segment_map;  // check_configuration() detects a failure
    return 0;
  }
  if (name != "root" && name != "target") {
    nbdkit_error("unknown parameter %s", key);
    return -1;
  }
  (name == "root" ? root : target) = value;
  return 0;
}

int check_configuration() {
  if (root != nullptr && target != nullptr && segment_size != 0 &&
      segment_map.size() == (size + segment_size - 1) / segment_size) {
    return 0;
  }
  nbdkit_error("the parameters root, target, segment-size and a complete map are required");
  return -1;
}

int read_disk(void*, void* data, std::uint32_t count, std::uint64_t offset, std::uint32_t) {
  for (std::span<char> rest(static_cast<char*>(data), count); !rest.empty();) {
    const std::uint64_t index = offset / segment_size;
    const std::uint64_t within = offset % segment_size;
    const std::uint64_t length = std::min(segment_size, size - index * segment_size);
    const std::size_t part = std::min<std::uint64_t>(rest.size(), length - within);
    const std::string path = std::string(root) + "/" + clusterd::mover::segment_path(target, index);
    if (is_hole(index)) {
      std::ranges::fill(rest.first(part), '\0');
    } else if (const int error =
                   clusterd::mover::read_segment(path, length, within, rest.first(part))) {
      errno = error;
      nbdkit_error("cannot read %s: %m", path.c_str());
      nbdkit_set_error(EIO);
      return -1;
    }
    rest = rest.subspan(part);
    offset += part;
  }
  return 0;
}

int list_extents(void*, std::uint32_t count, std::uint64_t offset, std::uint32_t,
                 nbdkit_extents* extents) {
  for (std::uint64_t at = offset - offset % segment_size; at < offset + count; at += segment_size) {
    const std::uint32_t type =
        is_hole(at / segment_size) ? NBDKIT_EXTENT_HOLE | NBDKIT_EXTENT_ZERO : 0;
    if (nbdkit_add_extent(extents, at, std::min(segment_size, size - at), type) != 0) return -1;
  }
  return 0;
}

nbdkit_plugin describe_plugin() {
  nbdkit_plugin described{};
  described.name = "clusterd";
  described.config = configure;
  described.config_complete = check_configuration;
  described.open = [](int) -> void* { return NBDKIT_HANDLE_NOT_NEEDED; };
  described.get_size = [](void*) { return static_cast<std::int64_t>(size); };
  described.can_multi_conn = [](void*) { return 1; };
  described.pread = read_disk;
  described.extents = list_extents;
  return described;
}

nbdkit_plugin plugin = describe_plugin();

}  // namespace

NBDKIT_REGISTER_PLUGIN(plugin)
