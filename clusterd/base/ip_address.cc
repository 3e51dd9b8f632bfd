#include "clusterd/base/ip_address.h"

#include <arpa/inet.h>

#include <algorithm>
#include <charconv>

namespace clusterd {
namespace {

constexpr std::array<std::uint8_t, 12> kIpv4Prefix = {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};

IpAddress masked(IpAddress address, unsigned prefix) {
  for (std::uint8_t& byte : address.bytes) {
    const unsigned kept = std::min(prefix, 8U);
    byte = static_cast<std::uint8_t>(byte & (0xff00U >> kept));
    prefix -= kept;
  }
  return address;
}

}  // namespace

std::optional<IpAddress> IpAddress::parse(std::string_view text) {
  if (text.find('\0') != std::string_view::npos) return std::nullopt;
  const std::string terminated(text);
  IpAddress address;
  if (::inet_pton(AF_INET6, terminated.c_str(), address.bytes.data()) == 1) return address;
  std::uint8_t* const ipv4 =
      std::copy(kIpv4Prefix.begin(), kIpv4Prefix.end(), address.bytes.data());
  if (::inet_pton(AF_INET, terminated.c_str(), ipv4) == 1) return address;
  return std::nullopt;
}

bool IpAddress::is_ipv4() const {
  return std::equal(kIpv4Prefix.begin(), kIpv4Prefix.end(), bytes.begin());
}

std::string IpAddress::str() const {
  std::array<char, INET6_ADDRSTRLEN> text{};
  const std::size_t skipped = is_ipv4() ? kIpv4Prefix.size() : 0;
  ::inet_ntop(is_ipv4() ? AF_INET : AF_INET6, bytes.data() + skipped, text.data(), text.size());
  return text.data();
}

std::vector<std::string> canonical_addresses(const std::vector<std::string>& texts,
                                             std::size_t limit) {
  std::vector<std::string> found;
  for (const std::string& text : texts) {
    if (found.size() == limit) break;
    const auto address = IpAddress::parse(text);
    if (address && std::ranges::count(found, address->str()) == 0) found.push_back(address->str());
  }
  return found;
}

std::optional<IpNetwork> IpNetwork::parse(std::string_view text) {
  const std::size_t slash = text.find('/');
  const std::string_view address = text.substr(0, slash);
  const auto first = IpAddress::parse(address);
  if (!first) return std::nullopt;
  if (slash == std::string_view::npos) return IpNetwork{*first};
  const unsigned width = address.find(':') == std::string_view::npos ? 32 : 128;
  const char* const end = text.data() + text.size();
  unsigned length = 0;
  const auto [stop, problem] = std::from_chars(text.data() + slash + 1, end, length);
  if (problem != std::errc() || stop != end || length > width) return std::nullopt;
  const IpNetwork network{*first, 128 - width + length};
  if (!network.contains(*first)) return std::nullopt;
  return network;
}

bool IpNetwork::contains(const IpAddress& address) const {
  return address.is_ipv4() == first.is_ipv4() && masked(address, prefix) == first;
}

}  // namespace clusterd
