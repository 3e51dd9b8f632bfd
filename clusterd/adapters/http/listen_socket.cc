#include "clusterd/adapters/http/listen_socket.h"

#include <netdb.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <cerrno>
#include <cstring>
#include <memory>

namespace clusterd::http {
namespace {

constexpr int kBacklog = 128;

}  // namespace

int port_of(const sockaddr_storage& address) {
  if (address.ss_family == AF_INET6) {
    return ntohs(reinterpret_cast<const sockaddr_in6&>(address).sin6_port);
  }
  return ntohs(reinterpret_cast<const sockaddr_in&>(address).sin_port);
}

std::pair<std::string, std::string> split_listen_address(const std::string& where) {
  const std::size_t colon = where.rfind(':');
  std::string host = where.substr(0, colon);
  const bool brackets = host.size() > 2 && host.front() == '[' && host.back() == ']';
  if (brackets) host = host.substr(1, host.size() - 2);
  return {host, colon == std::string::npos ? "" : where.substr(colon + 1)};
}

Result<Listening> listen_at(const std::string& where) {
  const auto [host, port] = split_listen_address(where);
  addrinfo wanted{};
  wanted.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV | AI_PASSIVE;
  wanted.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (port.empty() || ::getaddrinfo(host.c_str(), port.c_str(), &wanted, &found) != 0) {
    return Error{"invalid address \"" + where + "\": expected ADDRESS:PORT, such as [::1]:9466"};
  }
  const std::unique_ptr<addrinfo, decltype(&::freeaddrinfo)> address(found, ::freeaddrinfo);
  Listening listening;
  listening.socket =
      Descriptor(::socket(address->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  const int fd = listening.socket.get();
  const int on = 1;
  sockaddr_storage bound{};
  socklen_t size = sizeof bound;
  const bool done = fd >= 0 && ::setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
                    ::bind(fd, address->ai_addr, address->ai_addrlen) == 0 &&
                    ::listen(fd, kBacklog) == 0 &&
                    ::getsockname(fd, reinterpret_cast<sockaddr*>(&bound), &size) == 0;
  if (!done) return Error{"cannot listen at " + where + ": " + std::strerror(errno)};
  listening.port = port_of(bound);
  return listening;
}

// An IPv6 socket also accepts IPv4.
Result<Listening> listen_on_all(int port) {
  const Descriptor ipv6(::socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0));
  return listen_at((ipv6 ? "[::]:" : "0.0.0.0:") + std::to_string(port));
}

}  // namespace clusterd::http
