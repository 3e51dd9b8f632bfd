#include "clusterd/ctl/status/watch.h"
#include "tests/support/catch.h"

namespace watch_test {

using namespace clusterd::ctl;

TEST_CASE("watch: a frame overwrites the previous one and clears the rest of the screen") {
  CHECK(render_frame("a\nb\n", {3, 10}) == "\033[Ha\033[K\r\nb\033[K\033[J");
  CHECK(render_frame("a\n\nb\n", {3, 10}) == "\033[Ha\033[K\r\n\033[K\r\nb\033[K\033[J");
}

TEST_CASE("watch: the last row shows how many lines do not fit") {
  const std::string output = render_frame("a\nb\nc\nd\n", {3, 80});
  CHECK(output.find("b\033[K\r\n... 2 more lines") != std::string::npos);
  CHECK(output.find("c\033[K") == std::string::npos);
}

TEST_CASE("watch: a long line is truncated, and its escape sequences are kept") {
  CHECK(render_frame("\033[31mabcdef\033[0m\n", {3, 5}) == "\033[H\033[31mabcd\033[0m\033[K\033[J");
  CHECK(render_frame("\u00e4\u00f6\u00fcx", {3, 4}) == "\033[H\u00e4\u00f6\u00fc\033[K\033[J");
}

}  // namespace watch_test
