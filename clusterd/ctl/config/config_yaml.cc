#include "clusterd/ctl/config/config_yaml.h"

#include <fmt/core.h>
#include <yaml-cpp/emitter.h>

#include "clusterd/base/text.h"

namespace clusterd::ctl {
namespace {

void emit_json_as_yaml(YAML::Emitter& out, const Json& value) {
  if (value.is_string()) {
    const auto& text = value.get_ref<const std::string&>();
    // yaml-cpp 0.7 escapes a carriage return only in double quotes.
    if (needs_escaping(text)) out << YAML::DoubleQuoted << YAML::EscapeNonAscii;
    out << text;
  } else if (value.is_null()) {
    out << YAML::LowerNull << YAML::Null;
  } else if (value.is_primitive()) {
    out << value.dump();
  } else if (value.is_array()) {
    if (value.empty() || !value.front().is_object()) out << YAML::Flow;
    out << YAML::BeginSeq;
    for (const Json& item : value) emit_json_as_yaml(out, item);
    out << YAML::EndSeq;
  } else {
    if (value.empty()) out << YAML::Flow;
    out << YAML::BeginMap;
    for (const auto& [key, member] : value.items()) {
      emit_json_as_yaml(out, key);
      emit_json_as_yaml(out, member);
    }
    out << YAML::EndMap;
  }
}

}  // namespace

std::string format_configuration(const Json& config) {
  Json sections = config;
  sections.erase("version");
  YAML::Emitter out;
  emit_json_as_yaml(out, sections);
  return fmt::format("# Version {}. `clusterctl config export` writes files for `apply`.\n{}\n",
                     config.at("version").dump(), out.c_str());
}

std::string inline_yaml(const Json& value) {
  YAML::Emitter out;
  out.SetMapFormat(YAML::Flow);
  out.SetSeqFormat(YAML::Flow);
  emit_json_as_yaml(out, value);
  return out.c_str();
}

}  // namespace clusterd::ctl
