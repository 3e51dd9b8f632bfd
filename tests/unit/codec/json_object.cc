// Tests that the text, the reader and the schema of an object follow from its description.
#include "clusterd/codec/json_object.h"

#include "tests/support/catch.h"

namespace json_object_test {

using namespace clusterd;
using Json = nlohmann::json;

struct Part {
  std::string name;
};

void describe(JsonObject& out, const Part& part) {
  out.component("Part");
  out("name", or_null(part.name));
}

struct Whole {
  Duration wait{0};
  std::optional<Proof> proof;
  std::vector<Part> parts;
  std::optional<Part> spare;
};

void describe(JsonObject& out, const Whole& whole) {
  out("wait_ms", whole.wait, "Text.");
  out("proof", whole.proof);
  out("size", named(whole.parts.empty(), [](bool empty) { return empty ? "none" : "some"; }));
  out("parts", whole.parts);
  out("spare", whole.spare, "Text.");
}

TEST_CASE("json: an object has its keys in the described order, and valid UTF-8") {
  CHECK(JsonObject::encode(Whole{}) ==
        R"({"wait_ms":0,"proof":null,"size":"none","parts":[],"spare":null})");
  CHECK(JsonObject::encode(Whole{Duration(5), Proof::exact, {{"\"["}, {""}}, Part{"\xff"}}) ==
        R"({"wait_ms":5,"proof":"exact","size":"some","parts":[{"name":"\"["},{"name":null}],)"
        "\"spare\":{\"name\":\"\xef\xbf\xbd\"}}");
}

TEST_CASE("json: the reader assigns the members, skips computed keys, and needs every other key") {
  const std::string text =
      JsonObject::encode(Whole{Duration(5), Proof::unknown, {{"a"}, {""}}, Part{"b"}});
  auto json = JsonObject::Json::parse(text);
  json.erase("size");
  CHECK(JsonObject::encode(JsonObject::decode<Whole>(json)) == text);
  json.erase("proof");
  CHECK_THROWS_AS(JsonObject::decode<Whole>(json), Json::exception);
}

TEST_CASE("json: a schema has the types, the nulls and the names of the C++ types") {
  JsonObject::Json components;
  const Json schema = Json::parse(JsonObject::schema_of(Whole{}, components).dump());
  CHECK(schema.at("properties") == Json::parse(R"({
    "wait_ms": {"type": "integer", "description": "Text."},
    "proof": {"type": "string", "enum": ["exact", "unknown", null], "nullable": true},
    "size": {"type": "string", "enum": ["none", "some"]},
    "parts": {"type": "array", "items": {"$ref": "#/components/schemas/Part"}},
    "spare": {"allOf": [{"$ref": "#/components/schemas/OptionalPart"}], "description": "Text."}
  })"));
  Json part = Json::parse(
      R"({"type": "object", "properties": {"name": {"type": "string", "nullable": true}}})");
  CHECK(Json::parse(components.at("Part").dump()) == part);
  part["nullable"] = true;
  CHECK(Json::parse(components.at("OptionalPart").dump()) == part);
}

}  // namespace json_object_test
