// Tests the renderer and every template of the catalog.
#include "clusterd/notices/render.h"

#include <regex>

#include "clusterd/notices/admin.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/reconfigure.h"
#include "clusterd/notices/status.h"
#include "tests/support/catch.h"

namespace render_test {

namespace {

using namespace clusterd;
using Names = std::vector<std::string>;

// Renders a single argument with a template that consists only of "{text}".
template <class T>
std::string plain(const T& argument) {
  return render(notice::external_message(argument));
}

// Returns the notice with the same kind of argument for each parameter.
template <class MakeArgument>
Notice filled(const NoticeDefinition& definition, MakeArgument make) {
  Notice made{
      {{NoticePartKind::notice, std::ssize(definition.parameters), std::string(definition.code)}}};
  for (const std::string& parameter : definition.parameters) {
    notice_detail::add(made, make(parameter));
  }
  return made;
}

}  // namespace

TEST_CASE("render: an argument cannot begin a line, or control the terminal") {
  CHECK(plain("one\ntwo\r\nthree\rfour") == "one two three four");
  CHECK(plain("\x1b[2J \u009b2J \u202eevil \u2028") == "?[2J ?2J ?evil ?");
  CHECK(plain(Names{"a\nb", "c\nd"}) == "a b, c d");
  CHECK(plain(notice::external_message("nested\nline")) == "nested line");
  CHECK(plain("Größe 東京") == "Größe 東京");
}

TEST_CASE("render: each kind of argument has its own format") {
  CHECK(plain("n1") == "n1");
  CHECK(plain("{text} 100%") == "{text} 100%");
  CHECK(plain(-3) == "-3");
  CHECK(plain(Bytes{1536}) == "1.5 KiB");
  CHECK(plain(Duration(2500)) == "2.5 s");
  CHECK(plain(ClusterTime{1500}) == "1970-01-01T00:00:01.500Z");
  CHECK(plain(std::nullopt).empty());
  CHECK(plain(std::optional(7)) == "7");
  CHECK(plain(Names{"n1", "n2"}) == "n1, n2");
  CHECK(plain(notice::external_message("nested")) == "nested");
  CHECK(render(std::optional<Notice>()).empty());
}

TEST_CASE("render: a list can have its own separator") {
  CHECK(render(notice::several_reasons(Names{"a", "b", "c"})) == "a; b; c");
  CHECK(render(notice::several_reasons(Names{})).empty());
}

TEST_CASE("render: optional text appears only if its argument is not empty") {
  const auto text = [](const auto& detail) {
    return render(notice::vm_operation_stuck("3.9", "n1", detail));
  };
  CHECK(text("") == text(std::nullopt));
  CHECK(text(Names{}) == text(std::nullopt));
  CHECK(text("at 50%") == text("") + ": at 50%");
}

TEST_CASE("render: the singular is used for exactly one") {
  const auto text = [](const auto& vcpus) { return render(notice::change_vcpus(0, vcpus)); };
  CHECK(text(1).ends_with(" 1 vCPU"));
  CHECK(text(0).ends_with(" 0 vCPUs"));
  CHECK(text(2).ends_with(" 2 vCPUs"));
  CHECK(text(Names{"a"}).ends_with(" a vCPU"));
  CHECK(text(Names{"a", "b"}).ends_with(" a, b vCPUs"));
}

TEST_CASE("render: an unknown code or a different arity gives the code and the arguments") {
  CHECK(render(NoticeType<0>{{"from_the_future"}}()) == "from_the_future");
  CHECK(render(NoticeType<2>{{"from_the_future"}}("n1", 3)) == "from_the_future (n1, 3)");
  const Notice longer = NoticeType<2>{{"external_message"}}("a", "b");
  CHECK(render(longer) == "external_message (a, b)");
  CHECK(tree_of(longer).children.at(1).name == "1");
}

TEST_CASE("render: malformed lists of parts are accepted") {
  using enum NoticePartKind;
  const NoticePart x{text, 0, "", "x"};
  CHECK(render(Notice{}).empty());
  CHECK(render(Notice{{x, x}}) == "x");
  CHECK(render(Notice{{{notice, 1, "external_message"}}}) == "external_message");
  CHECK(render(Notice{{{notice, -1, "other"}, x}}) == "other");
  CHECK(render(Notice{{{notice, INT64_MAX, "other"}, {list, INT64_MAX}, x}}) == "other (x)");
}

TEST_CASE("render: excessive nesting is cut off") {
  Notice deep;
  deep.parts.assign(100000, {NoticePartKind::notice, 1, "external_message"});
  CHECK(render(deep) == "external_message");
  Notice ordinary = notice::external_message("innermost");
  for (int level = 0; level < 10; ++level) ordinary = notice::external_message(ordinary);
  CHECK(render(ordinary) == "innermost");
}

TEST_CASE("render: nested arguments that are used several times do not grow exponentially") {
  Notice nested = notice::external_message(std::string(1000, 'x'));
  for (int level = 0; level < 10; ++level) nested = notice::delete_vm_active(nested, "n1");
  CHECK(render(nested).size() < 200000);  // 3^10 copies would be 59 MB
}

TEST_CASE("render: every template of the catalog renders and uses each of its parameters") {
  const std::regex valid_code("[a-z][a-z0-9_]*");
  REQUIRE_FALSE(notice_catalog().empty());
  for (const NoticeDefinition& definition : notice_catalog()) {
    CAPTURE(definition.code, definition.text);
    CHECK(std::regex_match(std::string(definition.code), valid_code));
    CHECK_FALSE(definition.text.ends_with('.'));
    CHECK_NOTHROW(render(filled(definition, [](const std::string&) { return std::nullopt; })));
    const auto with_one = [&](const std::string& changed) {
      return render(filled(definition, [&](const std::string& parameter) {
        return parameter == changed ? Names{"a"} : Names{};
      }));
    };
    for (const std::string& parameter : definition.parameters) {
      CAPTURE(parameter);
      CHECK(with_one(parameter) != with_one(""));
    }
  }
}

}  // namespace render_test
