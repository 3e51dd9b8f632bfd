#include "clusterd/ctl/import/pacemaker_cib.h"

#include <fmt/core.h>
#include <regex.h>

#include <algorithm>
#include <charconv>

#include "clusterd/base/text.h"
#include "clusterd/model/config/keys.h"
#include "clusterd/notices/import.h"
#include "clusterd/notices/render.h"

namespace clusterd::ctl::pacemaker {
namespace {

constexpr int kMaxCibDepth = 32;

void inherit(Settings& settings, const Settings& from) {
  settings.pairs.insert(from.pairs.begin(), from.pairs.end());
}

}  // namespace

std::string attribute(Element element, const char* name, const char* fallback) {
  return element.attribute(name).as_string(fallback);
}

std::string description_of(Element element) {
  return trimmed(
      sanitize_text(attribute(element, "description"), schema::formats::kDescription.max));
}

std::optional<bool> parse_boolean(const std::string& text) {
  static const std::map<std::string, bool> kWords{
      {"true", true},   {"yes", true}, {"y", true},  {"on", true},   {"1", true},
      {"false", false}, {"no", false}, {"n", false}, {"off", false}, {"0", false}};
  const auto found = kWords.find(lower_ascii(text));
  return found == kWords.end() ? std::nullopt : std::optional(found->second);
}

std::optional<std::int64_t> parse_score(const std::string& text) {
  const std::string number = lower_ascii(text.starts_with('+') ? text.substr(1) : text);
  if (number == "infinity") return kInfinity;
  if (number == "-infinity") return -kInfinity;
  std::int64_t score = 0;
  const char* end = number.data() + number.size();
  const auto parsed = std::from_chars(number.data(), end, score);
  if (parsed.ec != std::errc() || parsed.ptr != end) return std::nullopt;
  return std::clamp(score, -kInfinity, kInfinity);
}

std::optional<Duration> parse_timeout(const std::string& text) {
  static const std::map<std::string, std::int64_t> kUnits{
      {"", 1000},    {"s", 1000},     {"sec", 1000},    {"ms", 1},        {"msec", 1},
      {"m", 60'000}, {"min", 60'000}, {"h", 3'600'000}, {"hr", 3'600'000}};
  std::uint32_t count = 0;
  const auto parsed = std::from_chars(text.data(), text.data() + text.size(), count);
  const auto unit = kUnits.find(lower_ascii(trimmed(parsed.ptr)));
  if (parsed.ec != std::errc() || unit == kUnits.end()) return std::nullopt;
  const Duration duration(count * unit->second);
  if (duration < std::chrono::seconds(1) || duration > std::chrono::hours(8784)) return {};
  return duration;
}

std::int64_t add_scores(std::int64_t a, std::int64_t b) {
  if (std::min(a, b) == -kInfinity) return -kInfinity;
  if (std::max(a, b) == kInfinity) return kInfinity;
  return std::clamp(a + b, -kInfinity, kInfinity);
}

Ids split_at(const std::string& text, const char* separators) {
  Ids parts;
  for (auto begin = text.find_first_not_of(separators); begin != text.npos;) {
    const auto end = text.find_first_of(separators, begin);
    parts.push_back(text.substr(begin, end - begin));
    begin = text.find_first_not_of(separators, end);
  }
  return parts;
}

bool matches_pattern(const std::string& pattern, const std::string& text) {
  regex_t compiled;
  if (::regcomp(&compiled, pattern.c_str(), REG_EXTENDED | REG_NOSUB) != 0) return false;
  const bool found = ::regexec(&compiled, text.c_str(), 0, nullptr, 0) == 0;
  ::regfree(&compiled);
  return found;
}

std::string Settings::peek(const std::string& name) const {
  const auto found = pairs.find(name);
  return found == pairs.end() ? "" : attribute(found->second, "value");
}

std::string Settings::take(const std::string& name) {
  std::string value = peek(name);
  pairs.erase(name);
  return value;
}

bool Settings::take_if(const std::string& name, const std::string& value) {
  return lower_ascii(peek(name)) == value && pairs.erase(name) != 0;
}

std::string Primitive::agent() const {
  return standard + ":" + (provider.empty() ? "" : provider + ":") + type;
}

Cib::Cib(std::string file, std::string text, config::ConfigErrors& errors)
    : file_(std::move(file)), text_(std::move(text)), errors_(errors) {
  if (const auto parsed = document_.load_buffer(text_.data(), text_.size()); !parsed) {
    errors.push_back({config::place_of(file_, text_, static_cast<std::size_t>(parsed.offset)),
                      fmt::format("invalid XML: {}", parsed.description())});
    return;
  }
  configuration = document_.child("cib").child("configuration");
  if (!configuration) configuration = document_.child("configuration");
  if (!configuration) {
    errors.push_back({{file_}, "expected the output of `cibadmin --query`"});
    return;
  }
  index(configuration, 0);
  if (!errors.empty()) return;
  omit_other_children(configuration, {"crm_config", "nodes", "resources", "constraints", "tags",
                                      "rsc_defaults", "op_defaults", "fencing-topology"});
  properties = read_settings(configuration.child("crm_config"), "cluster_property_set");
  operation_defaults_ = read_settings(configuration.child("op_defaults"), "meta_attributes");
  Settings unused = operation_defaults_;
  unused.take("timeout", parse_timeout);
  omit_remaining(unused);
  read_nodes();
  Primitive defaults;
  defaults.meta = read_settings(configuration.child("rsc_defaults"), "meta_attributes");
  for (const Element child : configuration.child("resources").children()) {
    read_resource(child, defaults);
  }
  for (const Element tag : configuration.child("tags").children("tag")) {
    Ids tagged;
    for (const Element object : tag.children("obj_ref")) {
      for (const std::string& id : members(attribute(object, "id"))) tagged.push_back(id);
    }
    members_[attribute(tag, "id")] = tagged;
  }
}

void Cib::index(Element element, int depth) {
  if (depth > kMaxCibDepth) return fail(element, "the elements are nested too deeply");
  if (element.attribute("id")) {
    by_kind_and_id_.emplace(std::pair(element.name(), attribute(element, "id")), element);
  }
  for (const Element child : element.children()) index(child, depth + 1);
  if (depth != 0) return;
  for (const auto& found : element.select_nodes(".//*[@id-ref]")) {
    if (!resolve(found.node())) fail(found.node(), "the id-ref has no target");
  }
}

Element Cib::resolve(Element element) const {
  if (!element.attribute("id-ref")) return element;
  const auto found = by_kind_and_id_.find({element.name(), attribute(element, "id-ref")});
  return found == by_kind_and_id_.end() ? Element() : found->second;
}

Settings Cib::read_settings(Element owner, const char* kind) {
  std::multimap<std::int64_t, Element, std::greater<>> by_score;
  for (const Element reference : owner.children(kind)) {
    const Element set = resolve(reference);
    const bool first = attribute(set, "id") == "cib-bootstrap-options";
    if (set.child("rule")) {
      omit(set, notice::import_conditional());
    } else {
      by_score.emplace(first ? kInfinity + 1 : parse_score(attribute(set, "score")).value_or(0),
                       set);
    }
  }
  Settings settings;
  std::map<std::string, std::int64_t> scores;
  for (const auto& [score, set] : by_score) {
    for (const Element reference : set.children("nvpair")) {
      const Element pair = resolve(reference);
      const std::string name = attribute(reference, "name", pair.attribute("name").value());
      const std::string value = attribute(pair, "value", "#default");
      if (value == "#default") continue;
      scores.emplace(name, score);
      settings.pairs.emplace(name, pair);
      if (scores.at(name) == score && settings.peek(name) != value) {
        omit(pair, notice::import_overridden(name));
      }
    }
  }
  return settings;
}

void Cib::read_nodes() {
  for (const Element element : configuration.child("nodes").children("node")) {
    const std::string name = attribute(element, "uname");
    if (attribute(element, "type", "member") != "member" || !is_name(name)) {
      omit(element, notice::import_element("node"));
      continue;
    }
    omit_other_children(element, {"instance_attributes"});
    CibNode& node = nodes[name];
    node = {element, {{"#uname", name}, {"#id", attribute(element, "id")}, {"#kind", "cluster"}}};
    Settings settings = read_settings(element, "instance_attributes");
    for (const auto& [key, pair] : std::map(settings.pairs)) {
      const std::string value = settings.peek(key);
      const bool is_mode = key == "standby" || key == "maintenance";
      if (is_mode && parse_boolean(value) == false) settings.take(key);
      if (!is_mode && is_name(key) && is_name(value)) node.attributes[key] = settings.take(key);
    }
    omit_remaining(settings);
  }
}

void Cib::read_resource(Element element, const Primitive& parent) {
  const std::string kind = element.name();
  if (kind == "template") return;
  if (kind == "bundle") return omit(element, notice::import_resource_unused(kind));
  if (kind != "primitive" && kind != "group" && kind != "clone" && kind != "master") {
    return omit(element, notice::import_element(kind));
  }
  const std::string id = attribute(element, "id");
  Primitive own = parent;
  own.parameters = read_settings(element, "instance_attributes");
  own.meta = read_settings(element, "meta_attributes");
  if (own.top.empty()) own.top = id;
  if (kind == "primitive") {
    read_primitive(element, own, parent.meta);
    return inherit(primitives.at(id).parameters, parent.parameters);
  }
  if (kind == "group") {
    const bool ordered = own.meta.take("ordered", parse_boolean).value_or(true);
    groups.push_back({element, ordered, own.meta.take("collocated", parse_boolean).value_or(true)});
  } else {
    own.cloned = true;
    own.promotable = own.meta.take("promotable", parse_boolean).value_or(kind == "master");
  }
  inherit(own.parameters, parent.parameters);
  inherit(own.meta, parent.meta);
  for (const Element child : element.children()) {
    if (std::string_view(child.name()).ends_with("_attributes")) continue;
    read_resource(child, own);
    for (const auto& member : members(attribute(child, "id"))) members_[id].push_back(member);
  }
}

void Cib::read_primitive(Element element, Primitive primitive, const Settings& inherited) {
  const std::string id = attribute(element, "id");
  Element base;
  if (element.attribute("template")) {
    base = by_kind_and_id_[{"template", attribute(element, "template")}];
    if (!base) fail(element, "the template does not exist");
    members_[attribute(element, "template")].push_back(id);
  }
  primitive.element = element;
  primitive.standard = attribute(base ? base : element, "class");
  primitive.provider = attribute(base ? base : element, "provider");
  primitive.type = attribute(base ? base : element, "type");
  inherit(primitive.parameters, read_settings(base, "instance_attributes"));
  inherit(primitive.meta, read_settings(base, "meta_attributes"));
  inherit(primitive.meta, inherited);
  for (const Element owner : {element, base}) {
    omit_other_children(owner, {"instance_attributes", "meta_attributes", "operations"});
    for (const Element operation : resolve(owner.child("operations")).children("op")) {
      primitive.operations.push_back(operation);
    }
  }
  members_[id] = {id};
  if (!primitives.emplace(id, std::move(primitive)).second) fail(element, "the id is not unique");
}

Ids Cib::members(const std::string& id) const {
  const auto found = members_.find(id);
  return found == members_.end() ? Ids() : found->second;
}

std::optional<Duration> Cib::timeout(const Primitive& primitive, const char* action) {
  for (const Element operation : primitive.operations) {
    if (attribute(operation, "name") != action || !operation.attribute("timeout")) continue;
    if (const auto limit = parse_timeout(attribute(operation, "timeout"))) return limit;
    omit(operation, notice::import_setting("timeout"));
  }
  return parse_timeout(operation_defaults_.peek("timeout"));
}

config::Place Cib::place(Element element) const {
  const auto offset = std::max<std::ptrdiff_t>(element.offset_debug(), 0);
  return config::place_of(file_, text_, static_cast<std::size_t>(offset));
}

void Cib::fail(Element element, const std::string& message) {
  errors_.push_back({place(element), sanitize_text(message, 4096)});
}

void Cib::omit(Element element, const Notice& reason) {
  if (!reported_.emplace(element, render(reason)).second) return;
  const char* id = std::string_view(element.name()) == "node" ? "uname" : "id";
  omissions_.emplace(place(element).line, Omission{attribute(element, id, element.name()), reason});
}

void Cib::omit_other_children(Element element, const std::set<std::string>& known) {
  for (const Element child : element.children()) {
    if (known.contains(child.name()) || !child.first_child()) continue;
    omit(child, notice::import_element(child.name()));
  }
}

void Cib::omit_remaining(const Settings& settings) {
  for (const auto& [name, pair] : settings.pairs) omit(pair, notice::import_setting(name));
}

void Cib::omit_remaining(const Primitive& primitive, const std::set<std::string>& actions) {
  static const std::set<std::string> kPlain{"id", "name", "interval", "timeout", "description"};
  omit_remaining(primitive.parameters);
  omit_remaining(primitive.meta);
  for (const Element operation : primitive.operations) {
    if (!actions.contains(attribute(operation, "name"))) {
      omit(operation, notice::import_element("op"));
      continue;
    }
    omit_other_children(operation, {});
    for (const auto& key : operation.attributes()) {
      if (!kPlain.contains(key.name())) omit(operation, notice::import_setting(key.name()));
    }
  }
}

}  // namespace clusterd::ctl::pacemaker
