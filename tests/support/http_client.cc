#include "tests/support/http_client.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include <array>
#include <cstdint>

#include "tests/support/catch.h"

namespace clusterd::test {

HttpClient::HttpClient(int port) : fd_(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(static_cast<std::uint16_t>(port));
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  REQUIRE(::connect(fd_.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) == 0);
}

bool HttpClient::write(const std::string& bytes) const {
  return ::send(fd_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL) ==
         static_cast<ssize_t>(bytes.size());
}

std::string HttpClient::read(const std::string& until) const {
  std::string all;
  std::array<char, 65536> buffer{};
  while (until.empty() || all.find(until) == all.npos) {
    const ssize_t got = ::recv(fd_.get(), buffer.data(), buffer.size(), 0);
    if (got <= 0) break;
    all.append(buffer.data(), static_cast<std::size_t>(got));
  }
  return all;
}

bool HttpClient::closed_within(int ms) const {
  std::array<char, 65536> buffer{};
  pollfd input{fd_.get(), POLLIN, 0};
  while (::poll(&input, 1, ms) > 0) {
    if (::recv(fd_.get(), buffer.data(), buffer.size(), 0) <= 0) return true;
  }
  return false;
}

HttpReply parse_reply(const std::string& bytes) {
  const std::size_t end = bytes.find("\r\n\r\n");
  if (end == bytes.npos || bytes.size() < 12) return {};
  return {std::stoi(bytes.substr(9, 3)), bytes.substr(0, end + 2), bytes.substr(end + 4)};
}

HttpReply http_get(int port, const std::string& target, const std::string& headers,
                   const std::string& method) {
  const HttpClient client(port);
  client.write(method + " " + target + " HTTP/1.1\r\n" + headers + "Connection: close\r\n\r\n");
  return parse_reply(client.read());
}

}  // namespace clusterd::test
