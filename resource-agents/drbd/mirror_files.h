// The files of one mirror in the run directory. They remain until the host reboots.
//
// The kernel calls every handler through drbdadm, and udev names the devices through it. Both need
// the resource file, which etc/drbd.d/clusterd.res includes. It does not contain the secret.
#pragma once

#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/mirror.h"

namespace clusterd::drbd {

struct MirrorFiles {
  std::string directory;
  std::string mirror;

  [[nodiscard]] std::string resource() const { return path("res"); }
  // While this exists, the fence-peer handler lets DRBD write without the peer (M2).
  [[nodiscard]] std::string permit() const { return path("permit"); }
  // The split-brain handler creates this.
  [[nodiscard]] std::string split_brain() const { return path("split-brain"); }
  // The addresses and the port of the connection, which etc/setup/mirror-filter reads.
  [[nodiscard]] std::string port() const { return path("port"); }
  [[nodiscard]] std::string path(const char* suffix) const {
    return directory + "/" + mirror + "." + suffix;
  }
};

[[nodiscard]] bool path_exists(const std::string& path);

// Returns the mirrors that have a resource file or a permit. The directory may be missing.
[[nodiscard]] Result<std::set<std::string>> list_mirrors(const std::string& directory);

// Creates the directory if needed, and creates or removes the permit. Does not block.
[[nodiscard]] Status set_permit(const MirrorFiles& files, bool permit);

// Returns the content of the resource file.
[[nodiscard]] std::string resource_text(const MirrorFiles& files, const MirrorSetup& setup);

// Fails if drbdadm is missing, rejects any of its files, or does not know the mirror. Blocks.
[[nodiscard]] Status check_handlers(const MirrorFiles& files);

// Writes the resource file, unless it is up to date. Fails and restores the previous state if
// drbdadm would not find the handlers with it.
[[nodiscard]] Status install_resource_file(const MirrorFiles& files, const MirrorSetup& setup);

}  // namespace clusterd::drbd
