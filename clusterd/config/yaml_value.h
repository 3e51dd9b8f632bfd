// One value of a YAML file, with its position and its path, such as "vms.web1.placement".
//
// A caller reads the value as the type that it expects. A mismatch is recorded as an error with
// file, line and column, and reading continues, so one pass finds every error in a file.
#pragma once

#include <cstdint>
#include <functional>
#include <initializer_list>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/text.h"
#include "clusterd/config/config_error.h"
#include "clusterd/config/yaml_tree.h"
#include "clusterd/model/config/keys.h"

namespace clusterd::config {

// The position of each path in the files that are read together. In very large files, only the
// objects have one, and not all of their keys.
using Places = std::map<std::string, Place>;

class YamlValue {
 public:
  using Visit = std::function<void(const YamlValue&)>;
  using Keys = std::map<std::string, Visit>;

  // Parses a file's text and returns its documents, except for empty ones. Returns nullopt, and
  // appends an error, if the text is not supported YAML (yaml_tree.h). `errors` and `places` must
  // outlive all values of the file.
  [[nodiscard]] static std::optional<std::vector<YamlValue>> documents(const std::string& file,
                                                                       std::string text,
                                                                       YamlSession& session,
                                                                       ConfigErrors& errors,
                                                                       Places& places);
  // Like documents(), but a second document is an error. An empty file gives a null value.
  [[nodiscard]] static std::optional<YamlValue> root(const std::string& file,
                                                     const std::string& text, ConfigErrors& errors,
                                                     Places& places);

  [[nodiscard]] bool is_null() const;
  [[nodiscard]] bool is_map() const;
  [[nodiscard]] bool is_list() const;
  // Returns the value of a key of this mapping, or nullopt. "a.b" is the key b in the mapping a.
  [[nodiscard]] std::optional<YamlValue> find(std::string_view key) const;
  [[nodiscard]] bool has(std::string_view key) const { return find(key).has_value(); }
  [[nodiscard]] const std::string& path() const { return path_; }
  [[nodiscard]] const Place& place() const { return place_; }
  // Records an error at this value.
  void error(const std::string& message) const;
  // Records this position for another path too.
  void add_alias(const std::string& path) const;

  // The next two functions read null as an empty mapping. They return false, and record an error,
  // if the value has another type.
  // Reads a mapping with fixed keys, which may be dotted. Unknown and repeated keys are errors.
  bool keys(const Keys& known) const;
  // Reads a mapping whose keys are any texts with the syntax `key_format`.
  bool entries(const std::function<void(const std::string&, const YamlValue&)>& visit,
               const schema::Format& key_format = schema::formats::kName) const;

  // Reads a list. Null is an empty list, and any other value is a list of one item.
  void items(const Visit& visit) const;

  // The remaining functions return nullopt, and record an error, if the value is invalid.
  // Reads true, yes, on, y or 1, or their opposites, in any letter case.
  [[nodiscard]] std::optional<bool> boolean() const;
  // Reads a non-empty string with the syntax and the maximum length of `format`.
  [[nodiscard]] std::optional<std::string> text(const schema::Format& format) const;
  // Reads a count, duration, size, factor or percentage, in the stored unit of `format`.
  [[nodiscard]] std::optional<std::uint64_t> number(const schema::Format& format) const;
  // Reads one of `choices` and returns its index.
  [[nodiscard]] std::optional<std::size_t> choice(std::span<const std::string_view> choices) const;
  [[nodiscard]] std::optional<std::size_t> one_of(
      std::initializer_list<std::string_view> choices) const {
    return choice({choices.begin(), choices.size()});
  }

 private:
  YamlValue(std::shared_ptr<const YamlNode> node, std::string file, std::string path,
            ConfigErrors& errors, Places& places);
  [[nodiscard]] YamlValue child(const YamlNode& node, std::string path) const;
  [[nodiscard]] std::string path_of(std::string_view key) const;
  [[nodiscard]] std::optional<std::string> scalar() const;
  [[nodiscard]] std::optional<char32_t> pasted_character() const;

  std::shared_ptr<const YamlNode> node_;  // shares ownership of the whole file's tree
  Place place_;
  std::string path_;
  ConfigErrors* errors_;
  Places* places_;
};

}  // namespace clusterd::config
