// Derives the JSON of a report, its reader and its OpenAPI schema from one function:
//
//     void describe(JsonObject& out, const HoldReport& hold) {
//       out("node", hold.node, "The node that the VM left.");
//       out("since", hold.since);
//     }
//
// The schema is derived by describing a default-constructed value, so the function must accept one,
// and must add the same keys for every value. It is found by argument-dependent lookup, so it must
// be in the namespace clusterd itself: make it static instead of using an unnamed namespace.
//
// The C++ type of a value determines its JSON type:
//
//     bool, number, string   the same              std::optional            its content, or null
//     Duration               milliseconds          std::vector, each()      an array
//     ClusterTime            RFC 3339              map of strings, Json     an object with any keys
//     enum, named()          one of its names      lambda, any other type   a described object
//
// The reader assigns a key to its value if that is a member of the described object, or or_null(),
// named() or each() of one. It skips the keys whose values the function computes.
//
// Only the codec's .cc files include this header.
#pragma once

#include <fmt/format.h>

#include <functional>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/serialize.h"
#include "clusterd/model/api/names.h"

namespace clusterd {

// Returns `value`, or nullopt unless `condition` holds.
template <class T>
[[nodiscard]] std::optional<T> only_if(bool condition, const T& value) {
  return condition ? std::optional<T>(value) : std::nullopt;
}

template <class T>
struct JsonOrNull {
  const T& value;
};
// Stands for `value`, or for null if it is empty or zero.
template <class T>
[[nodiscard]] JsonOrNull<T> or_null(const T& value) {
  return {value};
}

template <class T, class Name>
struct JsonName {
  const T& value;
  Name name;
};
// Stands for the string `name(value)`. `value` is a bool, an enum or an optional enum, so that the
// schema can list all names.
template <class T, class Name>
[[nodiscard]] JsonName<T, Name> named(const T& value, Name name) {
  return {value, name};
}

template <class Range, class Describe>
struct JsonArray {
  const Range& elements;
  Describe describe_element;
};
// Stands for an array of the objects that `describe_element(out, element)` describes.
template <class Range, class Describe>
[[nodiscard]] JsonArray<Range, Describe> each(const Range& elements, Describe describe_element) {
  return {elements, describe_element};
}

// Stands for a T that has been encoded before.
template <class T>
struct EncodedJson {
  std::string_view text;
};

// Receives the keys of one object, and produces its text or its schema, or reads its members.
class JsonObject {
 public:
  using Json = nlohmann::ordered_json;

  // Adds a key, which must need no escaping. `description` is a sentence for the schema.
  template <class T>
  void operator()(const char* key, const T& value, const char* description = nullptr) {
    if (input_ != nullptr) return read_key(key, value);
    if (text_ == nullptr) return add_property(key, schema_of(value, *components_), description);
    separate(*text_).append("\"").append(key).append("\":");
    append(*text_, value);
  }

  // Makes the schema a component that other schemas refer to. Only the first call has an effect, so
  // an object can include the keys of another one.
  void component(const char* name, const char* description = nullptr);

  // Returns the JSON text of `value`. Replaces invalid UTF-8. Cannot fail.
  template <class T>
  [[nodiscard]] static std::string encode(const T& value) {
    std::string text;
    append(text, value);
    return text;
  }

  // Returns the value whose JSON is `json`. A member keeps its default if no key is assigned to it,
  // or if the key names an unknown enumerator. Throws Json::exception if a key is missing or has
  // another type.
  template <class T>
  [[nodiscard]] static T decode(const Json& json) {
    T value{};
    read(json, value);
    return value;
  }

  // Returns `value` for assignment if it is a part of the object that is being read, or else null.
  template <class T>
  [[nodiscard]] T* target(const T& value) const {
    const std::less<const void*> less;
    return !less(&value, begin_) && less(&value, end_) ? const_cast<T*>(&value) : nullptr;
  }

  // Returns the JSON that is being read. Requires that target() has returned a value.
  [[nodiscard]] const Json& input() const { return *input_; }

  // Returns the schema for the type of `value`, and adds those that it refers to to `components`.
  template <class T>
  static Json schema_of(const T& value, Json& components) {
    using namespace serialize_detail;
    if constexpr (std::is_same_v<T, bool>) {
      return of_type("boolean");
    } else if constexpr (std::is_integral_v<T> || std::is_same_v<T, Duration>) {
      return of_type("integer");
    } else if constexpr (std::is_floating_point_v<T>) {
      return of_type("number");
    } else if constexpr (is_text<T>) {
      return of_type("string");
    } else if constexpr (std::is_same_v<T, Json>) {
      return of_type("object");
    } else if constexpr (is_map<T>::value) {
      return of_type("object", "additionalProperties", of_type("string"));
    } else if constexpr (std::is_same_v<T, ClusterTime>) {
      return of_type("string", "format", "date-time");
    } else if constexpr (std::is_enum_v<T>) {
      return schema_of(named(value, public_name<T>), components);
    } else if constexpr (is_optional<T>::value) {
      return nullable(schema_of(typename T::value_type(), components), components);
    } else if constexpr (is_list<T>::value) {
      return of_type("array", "items", schema_of(typename T::value_type(), components));
    } else {
      JsonObject object(nullptr, &components);
      object.add_keys(value);
      return object.finish_schema();
    }
  }

 private:
  JsonObject(std::string* text, Json* components) : text_(text), components_(components) {}

  template <class T>
  JsonObject(const Json& input, T* object) : input_(&input), begin_(object), end_(object + 1) {}

  template <class T>
  static void read(const Json& json, T& value) {
    using namespace serialize_detail;
    if constexpr (std::is_arithmetic_v<T> || std::is_same_v<T, Json>) {
      value = json.get<T>();
    } else if constexpr (is_text<T>) {
      value = json.get<std::string>();
    } else if constexpr (is_map<T>::value) {
      for (const auto& item : json.items()) read(item.value(), value[item.key()]);
    } else if constexpr (std::is_same_v<T, Duration>) {
      value = Duration(json.get<Duration::rep>());
    } else if constexpr (std::is_same_v<T, ClusterTime>) {
      value = parse_time(json.get<std::string>()).value_or(value);
    } else if constexpr (std::is_enum_v<T>) {
      read_name(json, value, public_name<T>);
    } else if constexpr (is_optional<T>::value) {
      json.is_null() ? value.reset() : read(json, value.emplace(typename T::value_type()));
    } else if constexpr (is_list<T>::value) {
      for (const Json& element : json) read(element, value.emplace_back());
    } else {
      JsonObject(json, &value).add_keys(value);
    }
  }

  template <class T>
  static void read(const Json&, EncodedJson<T>&) {}

  // Keeps `value` if it has the name already, because an earlier key may have been more specific.
  template <class T, class Name>
  static void read_name(const Json& json, T& value, Name name) {
    const auto wanted = json.get<std::string>();
    for (const T one : all_values<T>()) {
      if (wanted != name(value) && wanted == name(one)) value = one;
    }
  }

  template <class T>
  void read_key(const char* key, const T& value) {
    if (T* member = target(value)) read(input_->at(key), *member);
  }

  template <class T>
  void read_key(const char* key, const JsonOrNull<T>& value) {
    if (!input_->at(key).is_null()) read_key(key, value.value);
  }

  template <class T, class Name>
  void read_key([[maybe_unused]] const char* key, [[maybe_unused]] const JsonName<T, Name>& value) {
    if constexpr (std::is_enum_v<T>) {
      if (T* member = target(value.value)) read_name(input_->at(key), *member, value.name);
    }
  }

  template <class Range, class Describe>
  void read_key(const char* key, const JsonArray<Range, Describe>& array) {
    Range* member = target(array.elements);
    if (member == nullptr) return;
    for (const Json& json : input_->at(key)) {
      auto& element = member->emplace_back();
      JsonObject object(json, &element);
      array.describe_element(object, element);
    }
  }

  template <class T>
  static Json schema_of(const JsonOrNull<T>&, Json& components) {
    return schema_of(std::optional<T>(), components);
  }

  template <class T, class Name>
  static Json schema_of(const JsonName<T, Name>& value, Json&) {
    std::vector<std::string_view> names;
    if constexpr (std::is_same_v<T, bool>) {
      names = {value.name(true), value.name(false)};
    } else if constexpr (std::is_enum_v<T>) {
      for (const T one : all_values<T>()) names.push_back(value.name(one));
    } else {
      for (const auto one : all_values<typename T::value_type>()) names.push_back(value.name(one));
      names.push_back(value.name(std::nullopt));
    }
    return one_of(names);
  }

  template <class Range, class Describe>
  static Json schema_of(const JsonArray<Range, Describe>& array, Json& components) {
    const auto item = [&](JsonObject& out) {
      array.describe_element(out, typename Range::value_type());
    };
    return of_type("array", "items", schema_of(item, components));
  }

  template <class T>
  static Json schema_of(const EncodedJson<T>&, Json& components) {
    return schema_of(T(), components);
  }

  // Writes the text directly, because a tree for all VMs would take several times its memory.
  template <class T>
  static void append(std::string& text, const T& value) {
    using namespace serialize_detail;
    if constexpr (std::is_same_v<T, bool>) {
      text += value ? "true" : "false";
    } else if constexpr (std::is_integral_v<T>) {
      text += fmt::format_int(value + 0).c_str();
    } else if constexpr (is_text<T>) {
      append_text(text, value);
    } else if constexpr (std::is_arithmetic_v<T> || is_map<T>::value || std::is_same_v<T, Json>) {
      append_plain(text, value);
    } else if constexpr (std::is_same_v<T, Duration>) {
      append(text, value.count());
    } else if constexpr (std::is_same_v<T, ClusterTime>) {
      append_text(text, format_time(value));
    } else if constexpr (std::is_enum_v<T>) {
      append_text(text, public_name(value));
    } else if constexpr (is_optional<T>::value) {
      value ? append(text, *value) : append_null(text);
    } else if constexpr (is_list<T>::value) {
      text += '[';
      for (const auto& element : value) append(separate(text), element);
      text += ']';
    } else {
      text += '{';
      JsonObject(&text, nullptr).add_keys(value);
      text += '}';
    }
  }

  template <class T>
  static void append(std::string& text, const JsonOrNull<T>& value) {
    value.value != T() ? append(text, value.value) : append_null(text);
  }

  template <class T, class Name>
  static void append(std::string& text, const JsonName<T, Name>& value) {
    append_text(text, value.name(value.value));
  }

  template <class Range, class Describe>
  static void append(std::string& text, const JsonArray<Range, Describe>& array) {
    text += '[';
    for (const auto& element : array.elements) {
      append(separate(text), [&](JsonObject& out) { array.describe_element(out, element); });
    }
    text += ']';
  }

  template <class T>
  static void append(std::string& text, const EncodedJson<T>& value) {
    text += value.text;
  }

  template <class T>
  void add_keys(const T& value) {
    if constexpr (std::is_invocable_v<const T&, JsonObject&>) {
      value(*this);
    } else {
      describe(*this, value);
    }
  }

  // Each call of append_plain() sets up a serializer, which costs far more than a short value.
  static void append_plain(std::string& text, const Json& value);
  static void append_text(std::string& text, std::string_view value);
  static void append_null(std::string& text) { text += "null"; }
  // Appends a comma, unless an object or an array has just begun. Returns `text`.
  static std::string& separate(std::string& text);
  static Json of_type(const char* type, const char* keyword = nullptr, Json value = nullptr);
  static Json one_of(const std::vector<std::string_view>& names);
  static Json nullable(Json schema, Json& components);
  void add_property(const char* key, Json schema, const char* description);
  Json finish_schema();

  std::string* text_ = nullptr;  // set while text is written
  Json* components_ = nullptr;   // set while a schema is derived
  const Json* input_ = nullptr;  // set while the object from `begin_` to `end_` is read
  const void* begin_ = nullptr;
  const void* end_ = nullptr;
  const char* name_ = nullptr;
  const char* description_ = nullptr;
  Json properties_;
};

// The descriptions that several files use.
void describe(JsonObject& out, const Notice& notice);
void describe(JsonObject& out, const BackupProgress& progress);
void describe(JsonObject& out, const PointDisk& disk);
void describe(JsonObject& out, const BackupJobReport& job);
void describe(JsonObject& out, const BackupReport& report);
void describe(JsonObject& out, const FinishedSiteTest& test);
void describe(JsonObject& out, const RecoveryPlanReport& plan);
void describe(JsonObject& out, const DisasterRecoveryReport& report);
void describe(JsonObject& out, const TaskReport& report);
void describe(JsonObject& out, const MirrorReport& mirror);
void describe(JsonObject& out, const MigrationReport& migration);
void describe(JsonObject& out, const ViolationReport& violation);
void describe(JsonObject& out, const ExplainReport& report);
void describe(JsonObject& out, const ExplainReport& report, const Configuration& config);

}  // namespace clusterd
