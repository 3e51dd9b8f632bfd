#include "clusterd/codec/json_object.h"

#include <algorithm>

namespace clusterd {
namespace {

constexpr std::string_view kComponentPath = "#/components/schemas/";

// Stores `schema` under `name`, and returns a reference to it.
JsonObject::Json add_component(JsonObject::Json& components, const std::string& name,
                               JsonObject::Json schema) {
  components[name] = std::move(schema);
  return {{"$ref", std::string(kComponentPath) + name}};
}

}  // namespace

void JsonObject::component(const char* name, const char* description) {
  if (name_ != nullptr) return;
  name_ = name;
  description_ = description;
}

void JsonObject::append_plain(std::string& text, const Json& value) {
  text += value.dump(-1, ' ', false, Json::error_handler_t::replace);
}

void JsonObject::append_text(std::string& text, std::string_view value) {
  const auto is_literal = [](char c) { return c >= ' ' && c <= '~' && c != '"' && c != '\\'; };
  if (!std::ranges::all_of(value, is_literal)) return append_plain(text, value);
  text.append(1, '"').append(value).append(1, '"');
}

std::string& JsonObject::separate(std::string& text) {
  if (text.back() != '{' && text.back() != '[') text += ',';
  return text;
}

JsonObject::Json JsonObject::of_type(const char* type, const char* keyword, Json value) {
  Json schema = {{"type", type}};
  if (keyword != nullptr) schema[keyword] = std::move(value);
  return schema;
}

JsonObject::Json JsonObject::one_of(const std::vector<std::string_view>& names) {
  std::vector<std::string> distinct;
  for (const std::string_view name : names) {
    if (std::count(distinct.begin(), distinct.end(), name) == 0) distinct.emplace_back(name);
  }
  return of_type("string", "enum", distinct);
}

// In OpenAPI 3.0, a reference cannot be made nullable, so it refers to a nullable copy.
JsonObject::Json JsonObject::nullable(Json schema, Json& components) {
  if (schema.contains("$ref")) {
    const std::string name = schema.at("$ref").get<std::string>().substr(kComponentPath.size());
    return add_component(components, "Optional" + name, nullable(components.at(name), components));
  }
  if (schema.contains("enum")) schema.at("enum").push_back(nullptr);
  schema["nullable"] = true;
  return schema;
}

void JsonObject::add_property(const char* key, Json schema, const char* description) {
  if (description != nullptr) {
    // OpenAPI 3.0 ignores the keywords beside a reference.
    if (schema.contains("$ref")) schema = Json{{"allOf", Json::array({schema})}};
    schema["description"] = description;
  }
  properties_[key] = std::move(schema);
}

JsonObject::Json JsonObject::finish_schema() {
  Json schema = of_type("object", "properties", std::move(properties_));
  if (description_ != nullptr) schema["description"] = description_;
  return name_ == nullptr ? schema : add_component(*components_, name_, std::move(schema));
}

}  // namespace clusterd
