// Describes the encoding of a type (base/serialize.h) as lines of text, one for each fact.
//
// Stored bytes still decode after two members of one type, or two enumerators, have changed places.
// Only the names show that the meaning has changed. A compatible change only adds lines.
#pragma once

#include <cxxabi.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>
#include <set>
#include <stdexcept>
#include <string>
#include <typeinfo>
#include <vector>

#include "clusterd/base/serialize.h"
#include "clusterd/model/config/keys.h"
#include "clusterd/model/feature_level.h"
#include "tests/support/source_file.h"
#include "tests/unit/formats/enumerators.h"

namespace clusterd::test {

// The members that fields() lists, by the qualified name of the struct.
using ListedMembers = std::map<std::string, std::vector<std::string>>;

// Relies on the indentation that clang-format produces.
inline void read_listed_members(const std::filesystem::path& header, ListedMembers& all) {
  const auto word_at = [](const std::string& line, std::size_t at) {
    return line.substr(at, line.find_first_of(" ,;)", at) - at);
  };
  std::string space;
  std::map<std::size_t, std::string> structs;  // by the indentation of their members
  std::vector<std::string>* list = nullptr;
  std::ifstream in(header);
  for (std::string line; std::getline(in, line);) {
    line = line.substr(0, line.find("//"));
    const std::size_t indent = line.find_first_not_of(' ');
    if (indent == std::string::npos) continue;
    const std::string first = word_at(line, indent);
    if (first == "namespace" && line.find("clusterd") == 10) space = word_at(line, 10);
    if (first == "struct" || first == "class") {
      structs[indent + 2] =
          (indent == 0 ? space : structs[indent]) + "::" + word_at(line, indent + first.size() + 1);
    }
    for (const char* start : {"static void fields(", "CLUSTERD_FIELDS(", "CLUSTERD_KEYS("}) {
      if (line.find(start) == indent) list = &all[structs[indent]];
    }
    if (list == nullptr) continue;
    for (auto at = line.find("s."); at != std::string::npos; at = line.find("s.", at + 1)) {
      if (line[at - 1] == '(' || line[at - 1] == ' ') list->push_back(word_at(line, at + 2));
    }
    if (line.find(';') != std::string::npos) list = nullptr;
  }
}

// C++20 cannot name the members of a struct, so this reads the headers.
inline const ListedMembers& listed_members() {
  static const ListedMembers all = [] {
    ListedMembers found;
    for (const char* folder : {"clusterd", "fencing", "resource-agents"}) {
      for (const auto& file : std::filesystem::recursive_directory_iterator(source_file(folder))) {
        if (file.path().extension() == ".h") read_listed_members(file.path(), found);
      }
    }
    return found;
  }();
  return all;
}

// How a format lets a struct gain members at its end.
enum class Growth {
  never,
  by_level,  // with known_at
  freely,    // Layout::sized
};

class LayoutListing {
 public:
  explicit LayoutListing(Growth growth) : growth_(growth) {}

  // Adds the lines of T and of all types below it, and returns the name of T. `place` names a
  // variant. Throws if the members of a struct are not found in the headers.
  template <class T>
  std::string add(const std::string& place = {}) {
    using namespace serialize_detail;
    if constexpr (std::is_same_v<T, bool>) {
      return "bool";
    } else if constexpr (std::is_integral_v<T>) {
      return (std::is_signed_v<T> ? "int" : "uint") + std::to_string(8 * sizeof(T));
    } else if constexpr (std::is_same_v<T, std::string>) {
      return "string";
    } else if constexpr (std::is_same_v<T, Duration> || std::is_same_v<T, Instant>) {
      return std::is_same_v<T, Duration> ? "Duration" : "Instant";
    } else if constexpr (is_strong_id<T>::value || is_text<T> || std::is_same_v<T, ClusterTime> ||
                         std::is_same_v<T, Uuid> || std::is_same_v<T, std::monostate>) {
      return short_name(typeid(T));
    } else if constexpr (is_optional<T>::value || is_list<T>::value || is_set<T>::value) {
      const char* kind = is_optional<T>::value ? "optional" : is_set<T>::value ? "set" : "list";
      return compose(kind, add<typename T::value_type>(place));
    } else if constexpr (is_map<T>::value) {
      return compose("map", add<typename T::key_type>(place), add<typename T::mapped_type>(place));
    } else if constexpr (is_pair<T>::value) {
      return compose("pair", add<typename T::first_type>(place),
                     add<typename T::second_type>(place));
    } else if constexpr (is_variant<T>::value) {
      add_alternatives(place, static_cast<T*>(nullptr));
      return "variant";
    } else {
      if (seen_.insert(typeid(T).name()).second) add_definition<T>();
      return short_name(typeid(T));
    }
  }

  [[nodiscard]] const std::set<std::string>& lines() const { return lines_; }

 private:
  template <class T>
  void add_definition() {
    if constexpr (std::is_enum_v<T>) {
      add_numbered(short_name(typeid(T)), enumerators<T>());
      if constexpr (schema::NamedEnum<T>) {
        for (const auto& value : yaml_values(T{})) add_yaml(typeid(T), value);
      }
    } else {
      const T value{};
      std::size_t (*known_at)(std::uint32_t) = nullptr;
      if constexpr (serialize_detail::has_grown<T>) known_at = T::known_at;
      T::fields(value, [&](const auto&... members) {
        add_struct(typeid(T), {&LayoutListing::add<std::decay_t<decltype(members)>>...}, known_at);
      });
      if constexpr (schema::Section<T>) {
        T::keys(value, [&](const auto&... rows) { (add_yaml(typeid(T), yaml_name(rows)), ...); });
      }
    }
  }
  template <class... Ts>
  void add_alternatives(const std::string& place, std::variant<Ts...>*) {
    add_numbered(place, {add<Ts>(place)...});
  }
  template <class Row>
  static const char* yaml_name(const Row& row) {
    if constexpr (requires { row.name; }) {
      return row.name;
    } else if constexpr (requires { row.group; }) {
      return row.group;
    } else {
      return "";
    }
  }

  using AddMember = std::string (LayoutListing::*)(const std::string&);
  void add_struct(const std::type_info& type, std::initializer_list<AddMember> members,
                  std::size_t (*known_at)(std::uint32_t)) {
    const std::string name = short_name(type);
    const std::string full = full_name(type);
    const auto listed = listed_members().find(full.substr(0, full.find('<')));
    if (listed == listed_members().end() || listed->second.size() != members.size()) {
      throw std::runtime_error("cannot read the members of " + full + " from its header");
    }
    std::vector<std::string> entries;
    for (const AddMember add_member : members) {
      const std::string& member = listed->second[entries.size()];
      entries.push_back(member + ": " + (this->*add_member)(name + "." + member));
    }
    add_numbered(name, entries);
    if (growth_ == Growth::never) lines_.insert(name + " has " + std::to_string(members.size()));
    if (growth_ != Growth::by_level) return;
    for (std::uint32_t level = 1; level <= kFeatureLevel; ++level) {
      const std::size_t count = known_at != nullptr ? known_at(level) : members.size();
      lines_.insert(name + " has " + std::to_string(count) + " at level " + std::to_string(level));
    }
  }
  void add_numbered(const std::string& name, const std::vector<std::string>& entries) {
    for (std::size_t i = 0; i < entries.size(); ++i) {
      lines_.insert(name + (i < 10 ? " 0" : " ") + std::to_string(i) + " " + entries[i]);
    }
  }
  void add_yaml(const std::type_info& type, std::string_view word) {
    if (!word.empty()) lines_.insert(short_name(type) + " yaml " + std::string(word));
  }

  static std::string compose(const char* kind, const std::string& a, const std::string& b = {}) {
    return kind + ("<" + a) + (b.empty() ? "" : ", " + b) + ">";
  }
  static std::string full_name(const std::type_info& type) {
    char* demangled = abi::__cxa_demangle(type.name(), nullptr, nullptr, nullptr);
    if (demangled == nullptr) throw std::runtime_error(std::string("cannot name ") + type.name());
    std::string name = demangled;
    std::free(demangled);
    return name;
  }
  static std::string short_name(const std::type_info& type) {
    constexpr std::string_view kPrefix = "clusterd::";
    std::string name = full_name(type);
    while (name.find(kPrefix) != std::string::npos) name.erase(name.find(kPrefix), kPrefix.size());
    return name;
  }

  Growth growth_;
  std::set<std::string> seen_;
  std::set<std::string> lines_;
};

}  // namespace clusterd::test
