#include "clusterd/runtime/fifo.h"

#include <string>

#include "clusterd/base/prng.h"
#include "tests/support/catch.h"

namespace fifo_test {

TEST_CASE("fifo: each value is popped once and in order, at any queue length") {
  clusterd::Fifo<std::string> fifo;
  clusterd::Prng prng(1);
  int in = 0;
  int out = 0;
  for (const unsigned pushes : {900U, 500U, 100U, 0U, 500U}) {  // probability per thousand
    for (int step = 0; step < 1000; ++step) {
      if (prng.chance(pushes)) {
        fifo.push(std::to_string(in++));
      } else if (out < in) {
        REQUIRE(fifo.pop() == std::to_string(out++));
      }
      REQUIRE(fifo.empty() == (out == in));
    }
  }
}

}  // namespace fifo_test
