#include "clusterd/config/node_settings.h"

#include <filesystem>

#include "clusterd/config/read_sections.h"
#include "clusterd/config/web_config.h"

namespace clusterd::config {

std::variant<NodeSettings, ConfigErrors> load_node_settings(const std::string& file) {
  constexpr std::size_t kMaxBytes = 64 * 1024;
  NodeSettings settings;
  std::error_code problem;
  if (!std::filesystem::exists(file, problem) && !problem) return settings;
  ConfigErrors errors;
  Places places;
  const auto text = read_text_file(file, kMaxBytes, errors);
  const auto root = text ? YamlValue::root(file, *text, errors, places) : std::nullopt;
  if (!root) return errors;
  const auto virt_type = [&](const YamlValue& v) {
    if (v.one_of({"kvm", "qemu"}) == 1U) settings.virt_type = "qemu";
  };
  const auto web_config = [&](const YamlValue& v) {
    if (const auto name = v.text(schema::formats::text(limits::kDetail))) {
      settings.web_access = load_web_config(*name, errors);
    }
  };
  const auto token_file = [&](const YamlValue& v) { settings.alert_token = load_token(v); };
  read_section(
      *root, settings,
      {{"virt_type", virt_type}, {"web_config", web_config}, {"alert_token_file", token_file}});
  if (!errors.empty()) return errors;
  return settings;
}

}  // namespace clusterd::config
