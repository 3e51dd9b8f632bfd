#include "resource-agents/drbd/port_filter.h"

#include <fmt/core.h>

#include <chrono>
#include <mutex>

#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"
#include "clusterd/os/space_reserve.h"
#include "resource-agents/drbd/programs.h"

namespace clusterd::drbd {
namespace {

constexpr const char* kFilterScript = "/usr/share/clusterd/mirror-filter";
constexpr std::chrono::seconds kFilterInterval{55};

// One table has the rules for all mirrors of the host.
std::mutex filter_mutex;
std::chrono::steady_clock::time_point reload_filter_at;

Status load_filter(const std::string& directory) {
  reload_filter_at = {};
  const auto loaded = run_program({kFilterScript, directory}, Duration(30000));
  if (!loaded) return loaded.error().in("cannot filter the port of the mirror");
  reload_filter_at = std::chrono::steady_clock::now() + kFilterInterval;
  return ok_status();
}

}  // namespace

Status filter_port(const MirrorFiles& files, const MirrorSetup& setup) {
  const std::string text =
      fmt::format("{} {} {}\n", setup.local.address, setup.peer.address, setup.port);
  const std::lock_guard lock(filter_mutex);
  const auto stored = read_file(files.port());
  if (!stored) return stored.error();
  if (stored.value() != text) {
    SpaceReserve::beside(files.directory).make_room(text.size());
    if (Status written = publish_file(files.port(), files.path("draft"), text); !written) {
      return written;
    }
  } else if (std::chrono::steady_clock::now() < reload_filter_at) {
    return ok_status();
  }
  return load_filter(files.directory);
}

Status release_port(const MirrorFiles& files) {
  const std::lock_guard lock(filter_mutex);
  if (!path_exists(files.port())) return ok_status();
  const Status removed = remove_file(files.port());
  return removed ? load_filter(files.directory) : removed;
}

Status filter_guests(const std::string& directory, const std::string& rules, bool has_mirrors) {
  const std::string path = directory + "/guests.nft";
  if (!has_mirrors && !path_exists(path)) return ok_status();
  const std::lock_guard lock(filter_mutex);
  SpaceReserve::beside(directory).make_room(rules.size());
  if (Status made = make_directories(directory, 0700); !made) return made;
  if (Status written = publish_file(path, path + ".new", rules); !written) return written;
  if (const auto loaded = run_program({"nft", "-f", path}, Duration(30000)); !loaded) {
    return loaded.error();
  }
  return has_mirrors ? ok_status() : remove_file(path);
}

}  // namespace clusterd::drbd
