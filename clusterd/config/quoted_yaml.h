// Writes a value into the YAML of a seed disk.
#pragma once

#include <yaml-cpp/yaml.h>

#include <string>

namespace clusterd::config {

// cloud-init reads YAML 1.1, in which an unquoted MAC address or host name can be a number.
template <class Value>
[[nodiscard]] std::string quoted_yaml(const Value& value) {
  YAML::Emitter out;
  out.SetStringFormat(YAML::DoubleQuoted);
  out.SetSeqFormat(YAML::Flow);
  out << value;
  return out.c_str();
}

}  // namespace clusterd::config
