// Reads Pacemaker's configuration, the CIB, and records what the translation does not use.
// Format: https://clusterlabs.org/pacemaker/doc/2.1/Pacemaker_Explained/html/
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <pugixml.hpp>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/config/config_error.h"

namespace clusterd::ctl::pacemaker {

using Element = pugi::xml_node;
using Ids = std::vector<std::string>;

inline constexpr std::int64_t kInfinity = 1'000'000;

// Returns the value of the attribute, or `fallback` if it is absent.
[[nodiscard]] std::string attribute(Element element, const char* name, const char* fallback = "");
// Returns the attribute `description`, sanitized and cut to the length that `apply` accepts.
[[nodiscard]] std::string description_of(Element element);
// These parse Pacemaker's spellings, and return nullopt for any other text.
[[nodiscard]] std::optional<bool> parse_boolean(const std::string& text);
[[nodiscard]] std::optional<std::int64_t> parse_score(const std::string& text);
[[nodiscard]] std::optional<Duration> parse_timeout(const std::string& text);
// Adds scores as Pacemaker does: -INFINITY takes precedence over INFINITY.
[[nodiscard]] std::int64_t add_scores(std::int64_t a, std::int64_t b);
// Returns the parts of `text` between any of the separators, without empty ones.
[[nodiscard]] Ids split_at(const std::string& text, const char* separators);
// Returns whether the POSIX extended expression matches. An invalid one matches nothing.
[[nodiscard]] bool matches_pattern(const std::string& pattern, const std::string& text);

// The effective name-value pairs of an object. The translation removes those that it uses, and
// Cib::omit_remaining() reports the others.
struct Settings {
  std::map<std::string, Element> pairs;

  // Returns the value, or an empty string.
  [[nodiscard]] std::string peek(const std::string& name) const;
  std::string take(const std::string& name);
  // Removes the setting only if `parse` returns a value.
  template <class Parse>
  auto take(const std::string& name, Parse parse) {
    const auto value = parse(peek(name));
    if (value) pairs.erase(name);
    return value;
  }
  // Removes the setting if it has this value, in any letter case. Returns whether it did.
  bool take_if(const std::string& name, const std::string& value);
};

// A primitive, with what it inherits from its template, its parents and the defaults.
struct Primitive {
  Element element;
  std::string standard;  // such as ocf or stonith
  std::string provider;
  std::string type;
  Settings parameters;
  Settings meta;
  std::vector<Element> operations;  // its own come before those of its template
  std::string top;                  // the id of its outermost group or clone, or its own
  bool cloned = false;
  bool promotable = false;

  [[nodiscard]] std::string agent() const;  // such as ocf:heartbeat:Filesystem
};

struct CibNode {
  Element element;
  std::map<std::string, std::string> attributes;  // the permanent ones, #uname, #id and #kind
};

struct CibGroup {
  Element element;
  bool ordered = true;
  bool colocated = true;
};

struct Omission {
  std::string id;
  Notice reason;
};

class Cib {
 public:
  // Appends to `errors` if the text is not a CIB, or if a reference in it has no target.
  Cib(std::string file, std::string text, config::ConfigErrors& errors);

  // Returns the primitives that a primitive, group, clone, template or tag stands for, in order.
  [[nodiscard]] Ids members(const std::string& id) const;
  // Returns the target of the element's id-ref, or else the element.
  [[nodiscard]] Element resolve(Element element) const;
  // Returns the time limit of the operation, or else the default of all operations, if any.
  [[nodiscard]] std::optional<Duration> timeout(const Primitive& primitive, const char* action);

  void fail(Element element, const std::string& message);
  // Records that the element, or a part of it, was not translated. Ignores repetitions.
  void omit(Element element, const Notice& reason);
  void omit_remaining(const Settings& settings);
  // Reports the remaining settings and operations of a translated resource. The timeouts of
  // `actions` count as translated.
  void omit_remaining(const Primitive& primitive, const std::set<std::string>& actions);
  // Returns the omissions by their line in the file.
  [[nodiscard]] const std::multimap<int, Omission>& omissions() const { return omissions_; }

  Element configuration;
  Settings properties;
  std::map<std::string, CibNode> nodes;
  std::map<std::string, Primitive> primitives;
  std::vector<CibGroup> groups;

 private:
  void index(Element element, int depth);
  void read_nodes();
  void read_resource(Element element, const Primitive& parent);
  void read_primitive(Element element, Primitive primitive, const Settings& inherited);
  [[nodiscard]] Settings read_settings(Element owner, const char* kind);
  void omit_other_children(Element element, const std::set<std::string>& known);
  [[nodiscard]] config::Place place(Element element) const;

  std::string file_;
  std::string text_;
  config::ConfigErrors& errors_;
  pugi::xml_document document_;
  std::map<std::pair<std::string, std::string>, Element> by_kind_and_id_;
  std::map<std::string, Ids> members_;
  Settings operation_defaults_;
  std::set<std::pair<Element, std::string>> reported_;
  std::multimap<int, Omission> omissions_;
};

}  // namespace clusterd::ctl::pacemaker
