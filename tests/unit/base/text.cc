#include "clusterd/base/text.h"

#include <set>
#include <string>

#include "clusterd/base/prng.h"
#include "tests/support/catch.h"

namespace text_test {

using namespace clusterd;

TEST_CASE("text: malformed UTF-8 is detected") {
  CHECK(is_utf8(""));
  CHECK(is_utf8("grün \xe2\x82\xac \xf0\x9f\x90\xa7"));
  CHECK_FALSE(is_utf8("\x80"));
  CHECK_FALSE(is_utf8("\xc0\xaf"));          // overlong
  CHECK_FALSE(is_utf8("\xe0\x80\xaf"));      // overlong
  CHECK_FALSE(is_utf8("\xed\xa0\x80"));      // surrogate
  CHECK_FALSE(is_utf8("\xf4\x90\x80\x80"));  // above U+10FFFF
  CHECK_FALSE(is_utf8("\xe2\x82"));          // cut
}

TEST_CASE("text: sanitized text is valid and bounded, and valid text is unchanged") {
  CHECK(sanitize_text("libvirt: Gerät fehlt\n", 100) == "libvirt: Gerät fehlt\n");
  CHECK(sanitize_text("a\xff\x1b[0m", 100) == "a??[0m");
  CHECK(sanitize_text("\xe2\x82\xac\xe2\x82\xac", 5) == "\xe2\x82\xac");
  Prng prng(3);
  for (int i = 0; i < 20000; ++i) {
    std::string noise;
    const auto size = prng.below(40);
    for (std::uint64_t n = 0; n < size; ++n) noise += static_cast<char>(prng.below(256));
    const std::string clean = sanitize_text(noise, 30);
    if (!is_utf8(clean) || has_control(clean) || clean.size() > 30) FAIL("not sanitized");
  }
}

TEST_CASE("text: the last lines of an output become one printable line") {
  CHECK(last_lines("", 100) == "");
  CHECK(last_lines("one\n\n  \ntwo\r\nthree\n", 100) == "one / two / three");
  CHECK(last_lines("one\ntwo\nthree\n", 11) == "two / three");
  CHECK(last_lines("long line here", 4) == "long");
  CHECK(last_lines("a\x1b[31mb\xff\n", 100) == "a?[31mb?");
}

TEST_CASE("text: names are joined without a leading separator") {
  std::string list;
  add_to_list(list, "n1");
  CHECK(list == "n1");
  add_to_list(list, "n2", " and ");
  CHECK(list == "n1 and n2");
  CHECK(joined(std::set<std::string>{}) == "");
  CHECK(joined(std::set<std::string>{"n2", "n1"}) == "n1, n2");
}

TEST_CASE("text: C1 controls, bidirectional controls and line separators are replaced") {
  for (const char* unsafe : {"\xc2\x80", "\xc2\x85", "\xc2\x9b", "\xc2\x9f", "\x9b", "\xd8\x9c",
                             "\xe2\x80\x8e", "\xe2\x80\x8f", "\xe2\x80\xa8", "\xe2\x80\xa9",
                             "\xe2\x80\xaa", "\xe2\x80\xae", "\xe2\x81\xa6", "\xe2\x81\xa9"}) {
    CHECK(sanitize_text(std::string("a") + unsafe + "z", 100) == "a?z");
  }
  const std::string printable = "\xc2\xa0\xd7\xa9\xe2\x80\xaf\xf0\x9f\x99\x82";
  CHECK(sanitize_line(printable) == printable);
  CHECK(sanitize_line("\nqemu: one\r\n\tqemu: two\xc2\x9b\n") == "qemu: one qemu: two?");
  CHECK(sanitize_line("one\ntwo", 5) == "one t");
}

}  // namespace text_test
