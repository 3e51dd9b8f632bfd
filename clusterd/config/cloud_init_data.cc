#include "clusterd/config/cloud_init_data.h"

#include <yaml-cpp/eventhandler.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <initializer_list>
#include <optional>
#include <regex>
#include <set>
#include <sstream>
#include <string_view>

#include "clusterd/base/text.h"
#include "clusterd/domain/generated_domain.h"
#include "clusterd/notices/guest.h"

namespace clusterd::config {
namespace {

constexpr std::string_view kCloudConfigHeader = "#cloud-config";
constexpr std::string_view kJinjaHeader = "## template: jinja";
constexpr std::size_t kMimeHeaderBytes = 4096;  // in which cloud-init searches for MIME-Version
constexpr const char* kTabStandIn = "\xEE\x80\x80";  // U+E000, which is for private use
constexpr const char* kTabProblem = "a tab, where only spaces are allowed";

// Rejects what yaml-cpp would load, but cloud-init's parser does not. parse_yaml_documents() is too
// strict for this, because cloud-init has tags such as !!binary.
class GuestYamlRules final : public YAML::EventHandler {
 public:
  void OnDocumentStart(const YAML::Mark& mark) override {
    if (started_) throw YAML::ParserException(mark, "wrong indentation, or a second document");
    started_ = true;
  }
  void OnDocumentEnd() override {}
  void OnNull(const YAML::Mark&, YAML::anchor_t) override {}
  void OnAlias(const YAML::Mark&, YAML::anchor_t) override {}
  void OnScalar(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t,
                const std::string& text) override {
    check_tag(mark, tag);
    if (tag == "?" && text.find(kTabStandIn) != text.npos) {
      throw YAML::ParserException(mark, kTabProblem);
    }
  }
  void OnSequenceStart(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t,
                       YAML::EmitterStyle::value) override {
    check_tag(mark, tag);
  }
  void OnSequenceEnd() override {}
  void OnMapStart(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t,
                  YAML::EmitterStyle::value) override {
    check_tag(mark, tag);
  }
  void OnMapEnd() override {}

 private:
  static void check_tag(const YAML::Mark& mark, const std::string& tag) {
    if (tag.size() <= 1 || tag.starts_with("tag:yaml.org,2002:")) return;
    throw YAML::ParserException(mark, "a value that begins with ! needs quotes");
  }

  bool started_ = false;
};

struct GuestYaml {
  YAML::Node root{};  // null if there is a problem
  std::optional<Notice> problem{};
};

int line_in_guest_data(const YAML::Node& node) {
  return node.Mark().line + 1;
}

void apply_guest_yaml_rules(const std::string& text) {
  std::istringstream in(text);
  YAML::Parser parser(in);
  GuestYamlRules rules;
  while (parser.HandleNextDocument(rules)) {
  }
}

// cloud-init accepts a tab only in quotes, literal blocks and comments, where any other character
// could take its place.
void reject_guest_yaml_tabs(const std::string& text) {
  static const std::regex kTab("\t");
  try {
    apply_guest_yaml_rules(std::regex_replace(text, kTab, kTabStandIn));
  } catch (const YAML::ParserException& problem) {
    throw YAML::ParserException(problem.mark, kTabProblem);
  }
}

GuestYaml parse_guest_yaml(const std::string& text) {
  // Without a document end marker, the parser accepts an unclosed quote at the end of the text.
  const std::string closed = text + "\n...\n";
  try {
    apply_guest_yaml_rules(closed);
    if (text.find('\t') != text.npos) reject_guest_yaml_tabs(closed);
    const YAML::Node root = YAML::Load(closed);
    if (!root.IsMap() && !root.IsNull()) return {.problem = notice::guest_data_no_mapping()};
    std::set<std::string> keys;
    for (const auto& entry : root) {
      if (keys.insert(entry.first.Scalar()).second || entry.first.Scalar() == "<<") continue;
      return {.problem = notice::guest_data_repeated_key(line_in_guest_data(entry.first))};
    }
    return {.root = root};
  } catch (const YAML::Exception& problem) {
    const auto lines = static_cast<int>(std::ranges::count(text, '\n')) + !text.ends_with('\n');
    // What follows a colon in the message is a part of the data.
    const std::string cause = problem.msg == YAML::ErrorMsg::DOC_IN_SCALAR
                                  ? "a quoted string is not closed"
                                  : problem.msg.substr(0, problem.msg.find(':'));
    return {.problem = notice::guest_data_invalid(std::min(problem.mark.line + 1, lines), cause)};
  }
}

// Unlike operator[], this accepts a node of any type.
std::optional<YAML::Node> guest_yaml_key(const YAML::Node& map, const char* key) {
  if (!map.IsMap() || !map[key].IsDefined()) return std::nullopt;
  return map[key];
}

// Returns the items of a list, or the values of a mapping.
std::vector<YAML::Node> guest_yaml_children(const std::optional<YAML::Node>& node) {
  std::vector<YAML::Node> children;
  if (!node) return children;
  for (const auto& child : *node) children.push_back(node->IsMap() ? child.second : child);
  return children;
}

bool is_turned_off(const YAML::Node& root, const char* key) {
  const auto value = guest_yaml_key(root, key);
  return value && (value->Scalar() == "0" || !value->as<bool>(true));
}

// cloud-init ignores the case of a header, and white space before it.
bool has_guest_header(const std::string& text, std::initializer_list<std::string_view> headers) {
  const std::string start = lower_ascii(trimmed(text));
  return std::ranges::any_of(headers, [&](auto header) { return start.starts_with(header); });
}

bool is_cloud_config(const std::string& text) {
  return has_guest_header(text, {kCloudConfigHeader}) &&
         !has_guest_header(text, {"#cloud-config-archive", "#cloud-config-jsonp"});
}

bool is_file_name(const std::string& text) {
  const std::string word = trimmed(text);
  return !word.empty() && is_plain_text(word, "._-/~");
}

bool names_default_user(const YAML::Node& users) {
  if (users.IsScalar()) return users.Scalar().find("default") != std::string::npos;
  if (users.IsMap()) return guest_yaml_key(users, "default").has_value();
  return std::ranges::any_of(guest_yaml_children(users), [](const YAML::Node& user) {
    const auto name = guest_yaml_key(user, "name");
    if (user.IsMap()) return !name || name->Scalar() == "default";
    return user.IsScalar() && names_default_user(user);
  });
}

// `users` replaces the list of the image, which has the default user. Keys and the password are
// only for that user and, unless it is disabled, keys are also for root.
std::vector<Notice> check_cloud_config(const std::string& text, const CloudInit& seed) {
  const GuestYaml yaml = parse_guest_yaml(text);
  if (yaml.problem) return {*yaml.problem};
  const YAML::Node& root = yaml.root;
  const std::string content = trimmed(text);
  if (content.find('\n') == content.npos && content.find(':') != content.npos) {
    return {notice::guest_data_one_line()};
  }
  std::vector<Notice> problems;
  if (guest_yaml_key(root, "network")) problems.push_back(notice::guest_network_in_user_data());
  const bool needs_keys = std::ranges::any_of(seed.ssh_keys, [&](const std::string& line) {
    const std::size_t start = std::min(line.find(" AAAA"), line.size());
    return text.find(line.substr(start, line.find(' ', start + 1) - start)) == text.npos;
  });
  if (needs_keys && is_turned_off(root, "allow_public_ssh_keys")) {
    problems.push_back(notice::guest_keys_disallowed());
  }
  const auto users = guest_yaml_key(root, "users");
  if (!users || names_default_user(*users) || guest_yaml_key(root, "user")) return problems;
  if (guest_yaml_key(root, "password")) {
    problems.push_back(notice::guest_no_default_user("password"));
  }
  if (is_turned_off(root, "disable_root")) return problems;
  if (needs_keys) problems.push_back(notice::guest_no_default_user("ssh_keys"));
  if (guest_yaml_key(root, "ssh_authorized_keys")) {
    problems.push_back(notice::guest_no_default_user("ssh_authorized_keys"));
  }
  return problems;
}

struct GuestNetworkConfig {
  std::optional<Notice> problem{};
  std::vector<YAML::Node> devices{};
  std::vector<YAML::Node> matched_macs{};  // by which it finds interfaces
};

GuestNetworkConfig read_network_version_1(const std::optional<YAML::Node>& list) {
  if (!list || !list->IsSequence()) return {notice::guest_network_version()};
  GuestNetworkConfig config{.devices = guest_yaml_children(list)};
  for (const YAML::Node& device : config.devices) {
    const auto type = guest_yaml_key(device, "type");
    const auto mac = guest_yaml_key(device, "mac_address");
    if (mac && type && type->Scalar() == "physical") config.matched_macs.push_back(*mac);
  }
  return config;
}

// cloud-init passes this version on to netplan, if the guest has that.
GuestNetworkConfig read_network_version_2(const YAML::Node& root) {
  static const std::set<std::string> kKinds{
      "bonds",   "bridges", "dummy-devices",     "ethernets", "modems", "nm-devices",
      "tunnels", "vlans",   "virtual-ethernets", "vrfs",      "wifis"};
  GuestNetworkConfig config;
  for (const auto& entry : root) {
    const std::string& key = entry.first.Scalar();
    if (key == "version" || key == "renderer" || key == "openvswitch") continue;
    if (!kKinds.contains(key)) {
      return {notice::guest_network_unknown_key(line_in_guest_data(entry.first))};
    }
    if (!entry.second.IsMap()) return {notice::guest_data_no_mapping()};
    for (const YAML::Node& device : guest_yaml_children(entry.second)) {
      config.devices.push_back(device);
      const auto match = guest_yaml_key(device, "match");
      const auto mac = match ? guest_yaml_key(*match, "macaddress") : std::nullopt;
      if (mac) config.matched_macs.push_back(*mac);
    }
  }
  return config;
}

GuestNetworkConfig read_network_config(const std::string& text) {
  if (is_file_name(text)) return {notice::guest_data_is_path("network_config")};
  const GuestYaml yaml = parse_guest_yaml(text);
  if (yaml.problem) return {yaml.problem};
  const YAML::Node root = guest_yaml_key(yaml.root, "network").value_or(yaml.root);
  const auto list = guest_yaml_key(root, "config");
  if (list && list->Scalar() == "disabled") return {};
  const auto version = guest_yaml_key(root, "version");
  const bool is_number = version && version->Tag() != "!";  // which quotes would give
  if (is_number && version->Scalar() == "1") return read_network_version_1(list);
  if (is_number && version->Scalar() == "2") return read_network_version_2(root);
  return {notice::guest_network_version()};
}

// A merge key could hide an address. `local` is that of a tunnel.
bool may_have_own_address(const YAML::Node& device) {
  const auto has_key = [](const YAML::Node& map, std::initializer_list<const char*> keys) {
    return std::ranges::any_of(keys,
                               [&](auto key) { return guest_yaml_key(map, key).has_value(); });
  };
  const auto is_static = [&](const YAML::Node& subnet) {
    return has_key(subnet, {"address", "ip_address", "<<"});
  };
  return has_key(device, {"addresses", "macaddress", "mac_address", "local", "<<"}) ||
         std::ranges::any_of(guest_yaml_children(guest_yaml_key(device, "subnets")), is_static);
}

}  // namespace

std::string clean_guest_text(std::string text, const VmHardware& hardware) {
  static const std::regex kOtherLineEnd("\r\n?");
  if (text.starts_with("\xEF\xBB\xBF")) text.erase(0, 3);
  if (hardware.os == GuestSystem::windows) return text;
  return std::regex_replace(text, kOtherLineEnd, "\n");
}

std::vector<Notice> check_user_data(const VmHardware& hardware) {
  const std::string text = clean_guest_text(hardware.cloud_init->user_data, hardware);
  if (text.empty()) return {};
  if (is_cloud_config(text)) return check_cloud_config(text, *hardware.cloud_init);
  if (has_guest_header(text, {"#!"})) {
    if (text.starts_with("#!")) return {};
    return {notice::guest_script_indented()};
  }
  // Windows has Cloudbase-Init instead, which also runs its scripts.
  const bool is_known =
      has_guest_header(text, {kCloudConfigHeader, kJinjaHeader, "#include", "#cloud-boothook",
                              "#part-handler"}) ||
      lower_ascii(text.substr(0, kMimeHeaderBytes)).find("mime-version:") != text.npos ||
      (hardware.os == GuestSystem::windows &&
       has_guest_header(text, {"#ps1", "rem cmd", "<script>", "<powershell>", "content-type:"}));
  if (is_known) return {};
  if (is_file_name(text)) return {notice::guest_data_is_path("user_data")};
  return {notice::guest_data_no_header()};
}

std::vector<Notice> check_network_config(const VmHardware& hardware) {
  static const std::regex kBase60("[1-9][0-9](:[0-5][0-9]){5}");  // an integer in YAML 1.1
  const std::string text = clean_guest_text(hardware.cloud_init->network_config);
  if (text.empty()) return {};
  const GuestNetworkConfig config = read_network_config(text);
  if (config.problem) return {*config.problem};
  std::set<std::string> macs;
  for (const auto& network : hardware.networks) {
    macs.insert(domain::mac_address(hardware, network.first));
  }
  for (const YAML::Node& mac : config.matched_macs) {
    if (!macs.contains(mac.Scalar())) {
      return {notice::guest_mac_unknown(line_in_guest_data(mac))};
    }
    if (mac.Tag() == "?" && std::regex_match(mac.Scalar(), kBase60)) {
      return {notice::guest_mac_is_number(line_in_guest_data(mac))};
    }
  }
  return {};
}

std::vector<std::string> identity_keys(const std::string& user_data) {
  const std::string text = clean_guest_text(user_data);
  if (!is_cloud_config(text)) return {};
  const GuestYaml yaml = parse_guest_yaml(text);
  std::vector<std::string> keys{"hostname", "fqdn", "ssh_keys"};
  std::erase_if(keys, [&](const auto& key) { return !guest_yaml_key(yaml.root, key.c_str()); });
  return keys;
}

bool is_shareable_network_config(const std::string& text) {
  const GuestNetworkConfig config = read_network_config(clean_guest_text(text));
  return !config.problem && config.matched_macs.empty() &&
         std::ranges::none_of(config.devices, may_have_own_address);
}

bool is_cloud_init_yaml(const std::string& text) {
  if (text.size() > limits::kText) return false;
  const std::string clean = clean_guest_text(text);
  return has_guest_header(clean, {kCloudConfigHeader, kJinjaHeader}) ||
         !read_network_config(clean).problem;
}

}  // namespace clusterd::config
