// The files that the keys `user_data_file` and `network_config_file` name.
#pragma once

#include <filesystem>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/config/config_error.h"
#include "clusterd/config/yaml_value.h"
#include "clusterd/model/config/hardware.h"

namespace clusterd::config {

// Serves the files that are loaded together.
class GuestFiles {
 public:
  // Moves the files that may name such a file to the front, so that is_data() knows it in time.
  static void order(std::vector<std::string>& files);

  // Reads the key `cloud_init`, and the files that it names relative to `directory`. Without a
  // directory, it opens none. Appends any errors. Precondition: `hardware.os` has been read.
  void read(const YamlValue& section, const std::optional<std::filesystem::path>& directory,
            VmHardware& hardware, ConfigErrors& errors);

  // Returns whether `file` is for cloud-init, and must not be read as declarations. One that the
  // user has given as an argument is so only if a VM names it.
  [[nodiscard]] bool is_data(const std::string& file, const std::string& text,
                             bool is_argument) const;

 private:
  std::set<std::filesystem::path> named_;  // canonical
};

}  // namespace clusterd::config
