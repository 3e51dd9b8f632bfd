#include "clusterd/os/mailbox.h"

#include <poll.h>

#include "tests/support/catch.h"

TEST_CASE("mailbox: the descriptor is readable from a post until the items are taken") {
  clusterd::Mailbox<int> mailbox;
  pollfd input{mailbox.fd(), POLLIN, 0};
  mailbox.post(1);
  mailbox.post(2);
  CHECK(::poll(&input, 1, 0) == 1);
  CHECK(mailbox.take() == std::vector{1, 2});
  CHECK(::poll(&input, 1, 0) == 0);
  CHECK(mailbox.take().empty());
}
