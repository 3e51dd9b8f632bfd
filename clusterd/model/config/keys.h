// The building blocks of the configuration tables
// (docs/design/architecture.md#configuration-tables).
//
// Each section of the configuration is a struct with one table, CLUSTERD_KEYS, that has one row for
// each member. The table drives serialization, YAML loading and export, JSON, the range checks of
// the daemon and the inheritance from profiles.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <type_traits>

#include "clusterd/base/time.h"
#include "clusterd/model/limits.h"

namespace clusterd {
namespace schema {

// Returns the YAML values of an enum, in the order of its enumerators up to `kLast`.
template <auto kLast, class... Names>
constexpr auto values_up_to(Names... names) {
  static_assert(sizeof...(Names) == static_cast<std::size_t>(kLast) + 1);
  return std::array<std::string_view, sizeof...(Names)>{names...};
}

template <class E>
concept NamedEnum = requires {
  yaml_values(E{});
};

enum class Kind : std::uint8_t {
  implied,   // The member's type determines the syntax: a boolean, an enum or a section.
  count,     // 16
  duration,  // 500ms, 10s, 2m or 1h; stored in milliseconds
  size,      // 512MiB; stored in bytes
  factor,    // 1.25; stored in thousandths
  percent,   // 50%
  name,      // letters, digits, '.', '_' and '-'
  text,
  path,         // text that starts with '/'
  address,      // an IPv4 or IPv6 address
  network,      // CIDR notation
  host,         // a name or an address
  label,        // the key of a label, such as rack or app.kubernetes.io/name
  label_value,  // text that may be empty; the keys of its mapping are labels
};

// The syntax and the range of a key. For an optional or a container, it describes the elements.
struct Format {
  Kind kind = Kind::implied;
  std::uint64_t min = 0;  // inclusive, in the stored unit
  std::uint64_t max = 0;  // inclusive, in the stored unit; for a string, its length in bytes
  std::size_t max_items = limits::kElements;  // of a list, and of each list inside it
  std::uint32_t variants = 0;                 // a bit for each kind in only_for()
  bool is_required = false;
  bool is_nullable = false;
  bool is_confidential = false;
  bool allows_zero = false;
  bool has_text_keys = false;
  bool allows_single = false;

  template <class T>
  constexpr Format with(T Format::*member, T value) const {
    Format changed = *this;
    changed.*member = value;
    return changed;
  }
  // The key must be present, and its string or list must not be empty.
  constexpr Format required() const { return with(&Format::is_required, true); }
  // `null` resets the optional member, and an unset member is exported as `null`.
  constexpr Format or_null() const { return with(&Format::is_nullable, true); }
  // A list of strings must not be empty, and is written without brackets if it has one element.
  constexpr Format or_single() const { return with(&Format::allows_single, true); }
  // Zero is valid although it is below the minimum.
  constexpr Format or_zero() const { return with(&Format::allows_zero, true); }
  // JSON hides the value, because every local user can read the JSON.
  constexpr Format confidential() const { return with(&Format::is_confidential, true); }
  // The keys of the mapping are any text, such as paths, and not only names.
  constexpr Format text_keys() const { return with(&Format::has_text_keys, true); }
  constexpr Format items(std::size_t limit) const { return with(&Format::max_items, limit); }
  // The key exists only if the section's member `kind` is one of `kinds`. It is nested under the
  // name of that kind, as in `http.port`.
  template <class... Kinds>
  constexpr Format only_for(Kinds... kinds) const {
    return with(&Format::variants, ((1U << static_cast<unsigned>(kinds)) | ...));
  }

  [[nodiscard]] constexpr bool contains(std::uint64_t value) const {
    return (value >= min && value <= max) || (allows_zero && value == 0);
  }
};

namespace formats {

constexpr Format count(std::uint64_t min, std::uint64_t max) {
  return {Kind::count, min, max};
}
constexpr Format size(std::uint64_t min, std::uint64_t max) {
  return {Kind::size, min, max};
}
constexpr Format text(std::size_t max_bytes) {
  return {Kind::text, 0, max_bytes};
}
constexpr Format duration(Duration min) {
  return {Kind::duration, static_cast<std::uint64_t>(min.count()),
          static_cast<std::uint64_t>(limits::kDuration.count())};
}

// A delay may be zero. A timeout may not, because every operation would then exceed it.
inline constexpr Format kDelay = duration(Duration(0));
inline constexpr Format kTimeout = duration(Duration(100));
inline constexpr Format kLimit = count(1, limits::kElements).or_null();  // null: unlimited
inline constexpr Format kRetries = count(0, limits::kTries);
inline constexpr Format kFactor{Kind::factor, 1, limits::kFactor};
inline constexpr Format kPercent{Kind::percent, 0, 100};
inline constexpr Format kName{Kind::name, 0, limits::kName};
// Free text for people. It never affects a decision.
inline constexpr Format kDescription = text(1024);
inline constexpr Format kPath{Kind::path, 0, limits::kDetail};
inline constexpr Format kAddress{Kind::address, 0, limits::kName};
inline constexpr Format kNetwork{Kind::network, 0, limits::kName};
inline constexpr Format kHost{Kind::host, 0, limits::kName};
inline constexpr Format kLabel{Kind::label, 0, limits::kLabel};
inline constexpr Format kLabels{Kind::label_value, 0, limits::kName};
// A program and its arguments, which are run without a shell.
inline constexpr Format kCommand = text(limits::kDetail).items(256).confidential();

}  // namespace formats

// Returns the syntax of the keys of a mapping whose values have this format.
constexpr Format key_format(const Format& format) {
  if (format.has_text_keys) {
    return formats::text(format.max > limits::kName ? format.max : limits::kName);
  }
  return format.kind == Kind::label_value ? formats::kLabel : formats::kName;
}

// Returns whether the items of a list with this format identify something, and must thus differ.
constexpr bool has_unique_items(const Format& format) {
  return format.kind == Kind::name || format.kind == Kind::label;
}

// A row for a YAML key. The name "a.b" stands for the key b in the mapping a.
template <class T>
struct Key {
  constexpr Key(const char* yaml_key, T& member, const Format& syntax = {})
      : name(yaml_key), value(member), format(syntax) {}

  // Returns the dotted path of the key within its section.
  [[nodiscard]] std::string path() const {
    return group.empty() ? std::string(name) : std::string(group) + "." + name;
  }

  const char* name;
  T& value;
  Format format;
  std::string_view group;  // set by for_each_key()
};

// A row for a section whose keys are merged into the mapping `group`. An empty group stands for
// the mapping of the enclosing section.
template <class T>
struct Inline {
  constexpr Inline(const char* mapping, T& member) : group(mapping), value(member) {}
  const char* group;
  T& value;
};

// A row for a member that is serialized but has no key.
template <class T>
struct NoKey {
  constexpr explicit NoKey(T& member) : value(member) {}
  T& value;
};

template <class T>
concept Section = requires {
  T::kHasKeys;
};

// Calls `visit(key, counterpart)` for each Key of `section`, including those of inline sections.
// `counterpart` is the same member of `other`, which must have the same table. Skips the keys that
// do not exist for the section's kind.
template <class S, class Other, class Visit>
void for_each_key(S& section, Other& other, const Visit& visit, std::string_view group = {}) {
  const auto visit_row = [&]<template <class> class Row, class T>(Row<T> row, auto& counterpart) {
    if constexpr (std::is_same_v<Row<T>, Inline<T>>) {
      for_each_key(row.value, counterpart, visit, row.group);
    } else if constexpr (std::is_same_v<Row<T>, Key<T>>) {
      row.group = group;
      if constexpr (requires { yaml_values(section.kind); }) {
        const auto kind = static_cast<std::size_t>(section.kind);
        if (row.format.variants != 0 && (row.format.variants >> kind & 1U) == 0) return;
        if (row.format.variants != 0) row.group = yaml_values(section.kind)[kind];
      }
      visit(row, counterpart);
    }
  };
  S::keys(section, [&](const auto&... rows) {
    Other::keys(other, [&](const auto&... others) { (visit_row(rows, others.value), ...); });
  });
}

// Calls `visit(key)` for each Key of `section`.
template <class S, class Visit>
void for_each_key(S& section, const Visit& visit) {
  for_each_key(section, section, [&](const auto& key, auto&) { visit(key); });
}

}  // namespace schema

template <schema::NamedEnum E>
constexpr E enum_last(E) {
  return static_cast<E>(yaml_values(E{}).size() - 1);
}

// Returns the name of an enumerator in YAML and JSON.
template <schema::NamedEnum E>
constexpr std::string_view yaml_value(E value) {
  return yaml_values(value)[static_cast<std::size_t>(value)];
}

}  // namespace clusterd

// Declares the table of a section, and derives fields() (base/serialize.h) from it. The arguments
// are the rows, in the order of the encoding: add new rows at the end. In a row, `s` is the section
// and `as` is the namespace of the formats. Both functions are templates, so a translation unit
// that does not use them only parses them.
#define CLUSTERD_KEYS(...)                                   \
  template <class Self, class F>                             \
  static void keys(Self& s, F&& f) {                         \
    using schema::Key, schema::Inline, schema::NoKey;        \
    namespace as = schema::formats;                          \
    f(__VA_ARGS__);                                          \
  }                                                          \
  template <class Self, class F>                             \
  static void fields(Self& s, F&& f) {                       \
    keys(s, [&](const auto&... rows) { f(rows.value...); }); \
  }                                                          \
  static constexpr bool kHasKeys = true
