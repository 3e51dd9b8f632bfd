// Text from outside, checked and tidied.
#include "clusterd/base/text.h"

#include <catch2/catch.hpp>

#include <set>
#include <string>

#include "clusterd/base/prng.h"

using namespace clusterd;

TEST_CASE("text: UTF-8 is told from what only looks like it") {
  CHECK(is_utf8(""));
  CHECK(is_utf8("grün \xe2\x82\xac \xf0\x9f\x90\xa7"));
  CHECK_FALSE(is_utf8("\x80"));
  CHECK_FALSE(is_utf8("\xc0\xaf"));          // overlong
  CHECK_FALSE(is_utf8("\xe0\x80\xaf"));      // overlong
  CHECK_FALSE(is_utf8("\xed\xa0\x80"));      // surrogate
  CHECK_FALSE(is_utf8("\xf4\x90\x80\x80"));  // above U+10FFFF
  CHECK_FALSE(is_utf8("\xe2\x82"));          // cut
}

TEST_CASE("text: what was tidied is valid, short enough, and unchanged if it was fine") {
  CHECK(tidy_text("libvirt: Gerät fehlt\n", 100) == "libvirt: Gerät fehlt\n");
  CHECK(tidy_text("a\xff\x1b[0m", 100) == "a??[0m");
  CHECK(tidy_text("\xe2\x82\xac\xe2\x82\xac", 5) == "\xe2\x82\xac");
  Prng prng(3);
  for (int i = 0; i < 20000; ++i) {
    std::string noise;
    const auto size = prng.below(40);
    for (std::uint64_t n = 0; n < size; ++n) noise += static_cast<char>(prng.below(256));
    const std::string tidy = tidy_text(noise, 30);
    if (!is_utf8(tidy) || has_control(tidy) || tidy.size() > 30) FAIL("not tidy");
  }
}

TEST_CASE("text: the last words are one printable line") {
  CHECK(last_words("", 100) == "");
  CHECK(last_words("one\n\n  \ntwo\r\nthree\n", 100) == "one / two / three");
  CHECK(last_words("one\ntwo\nthree\n", 11) == "two / three");
  CHECK(last_words("long line here", 4) == "long");
  CHECK(last_words("a\x1b[31mb\xff\n", 100) == "a?[31mb?");
}

TEST_CASE("text: names are joined, and nothing stands in front of the first") {
  std::string list;
  add_to_list(list, "n1");
  CHECK(list == "n1");
  add_to_list(list, "n2", " and ");
  CHECK(list == "n1 and n2");
  CHECK(joined(std::set<std::string>{}) == "");
  CHECK(joined(std::set<std::string>{"n2", "n1"}) == "n1, n2");
}

TEST_CASE("text: C1 controls, bidirectional controls and line separators are replaced") {
  for (const char* unsafe :
       {"\xc2\x80", "\xc2\x85", "\xc2\x9b", "\xc2\x9f", "\x9b", "\xd8\x9c", "\xe2\x80\x8e",
        "\xe2\x80\x8f", "\xe2\x80\xa8", "\xe2\x80\xa9", "\xe2\x80\xaa", "\xe2\x80\xae",
        "\xe2\x81\xa6", "\xe2\x81\xa9"}) {
    CHECK(tidy_text(std::string("a") + unsafe + "z", 100) == "a?z");
  }
  const std::string printable = "\xc2\xa0\xd7\xa9\xe2\x80\xaf\xf0\x9f\x99\x82";
  CHECK(sanitize_line(printable) == printable);
  CHECK(sanitize_line("\nqemu: one\r\n\tqemu: two\xc2\x9b\n") == "qemu: one qemu: two?");
  CHECK(sanitize_line("one\ntwo", 5) == "one t");
}
