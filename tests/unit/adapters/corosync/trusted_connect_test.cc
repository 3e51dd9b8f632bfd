#include "clusterd/adapters/corosync/trusted_connect.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/os/descriptor.h"
#include "tests/support/catch.h"

namespace clusterd::corosync {
namespace {

Descriptor listen_as_service(const std::string& service) {
  Descriptor listener(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  service.copy(address.sun_path + 1, sizeof address.sun_path - 1);
  REQUIRE(::bind(listener.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0);
  REQUIRE(::listen(listener.get(), SOMAXCONN) == 0);
  return listener;
}

TEST_CASE("Threads connect to a service of Corosync in turn, and only if root provides it") {
  const std::string service = "clusterd-test-" + std::to_string(::getpid());
  const Descriptor listener = listen_as_service(service);
  std::atomic<int> connecting = 0;
  const auto initialize = [&] {
    const bool is_alone = ++connecting == 1;
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
    --connecting;
    return is_alone ? CS_OK : CS_ERR_BAD_HANDLE;
  };
  std::array<cs_error_t, 4> results{};
  {
    std::vector<std::jthread> threads;
    threads.reserve(results.size());
    for (cs_error_t& result : results) {
      threads.emplace_back([&] { result = connect_if_trusted(service, initialize); });
    }
  }
  CHECK(std::ranges::count(results, ::geteuid() == 0 ? CS_OK : CS_ERR_SECURITY) == 4);
}

}  // namespace
}  // namespace clusterd::corosync
