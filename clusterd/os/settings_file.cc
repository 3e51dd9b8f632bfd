#include "clusterd/os/settings_file.h"

#include <fstream>

#include "clusterd/base/text.h"

namespace clusterd {

std::map<std::string, std::string> read_keys(const std::string& path) {
  std::map<std::string, std::string> keys;
  std::ifstream file(path);
  for (std::string line; std::getline(file, line);) {
    const std::size_t equals = line.find('=');
    const std::string key = trimmed(line.substr(0, equals));
    if (equals == std::string::npos || key.starts_with('#')) continue;
    std::string value = trimmed(line.substr(equals + 1));
    std::erase(value, '"');
    keys[key] = value;
  }
  return keys;
}

}  // namespace clusterd
