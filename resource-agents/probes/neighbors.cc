#include "resource-agents/probes/neighbors.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <libmnl/libmnl.h>
#include <linux/neighbour.h>
#include <linux/netlink.h>
#include <linux/pkt_sched.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"
#include "resource-agents/probes/guest_link.h"

namespace clusterd::probes {
namespace {

// A request, whose reply replaces it. `Header` is rtmsg, ndmsg or tcmsg.
template <class Header>
class RouteMessage {
 public:
  RouteMessage(std::uint16_t type, std::uint16_t flags, const Header& fields)
      : message_(mnl_nlmsg_put_header(buffer_.data())) {
    message_->nlmsg_type = type;
    message_->nlmsg_flags = static_cast<std::uint16_t>(NLM_F_REQUEST | flags);
    *static_cast<Header*>(mnl_nlmsg_put_extra_header(message_, sizeof fields)) = fields;
  }
  RouteMessage(std::uint16_t type, std::uint16_t flags, const Header& fields,
               std::uint16_t attribute, const IpAddress& address)
      : RouteMessage(type, flags, fields) {
    const auto bytes = std::span(address.bytes).last(address.is_ipv4() ? 4 : 16);
    mnl_attr_put(message_, attribute, bytes.size(), bytes.data());
  }

  // Returns 0 or an error number. The kernel has queued its reply when send() returns.
  int exchange() {
    const Descriptor socket(::socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE));
    if (!socket || ::send(socket.get(), message_, message_->nlmsg_len, 0) < 0 ||
        ::recv(socket.get(), buffer_.data(), buffer_.size(), MSG_DONTWAIT) < 0) {
      return errno;
    }
    if (message_->nlmsg_type != NLMSG_ERROR) return 0;
    return -static_cast<const nlmsgerr*>(mnl_nlmsg_get_payload(message_))->error;
  }

  [[nodiscard]] const Header& header() const {
    return *static_cast<const Header*>(mnl_nlmsg_get_payload(message_));
  }

  // Returns null if the reply lacks the attribute.
  [[nodiscard]] const nlattr* find(std::uint16_t type) const {
    using Search = std::pair<std::uint16_t, const nlattr*>;
    Search search{type, nullptr};
    const auto compare = [](const nlattr* attribute, void* data) {
      auto& [wanted, found] = *static_cast<Search*>(data);
      if (mnl_attr_get_type(attribute) == wanted) found = attribute;
      return MNL_CB_OK;
    };
    mnl_attr_parse(message_, sizeof(Header), compare, &search);
    return search.second;
  }

 private:
  alignas(nlmsghdr) std::array<char, 4096> buffer_{};
  nlmsghdr* message_;
};

std::uint8_t family_of(const IpAddress& address) {
  return address.is_ipv4() ? AF_INET : AF_INET6;
}

// Adds the interface to the link, and those below it down to a bridge or a network card.
Status add_devices(DirectLink& link, const std::string& name) {
  constexpr std::string_view kLower = "lower_";
  if (!link.devices.insert(name).second) return ok_status();
  const auto entries = list_directory("/sys/class/net/" + name);
  if (!entries) return entries.error();
  if (std::ranges::count(entries.value(), "bridge") != 0) {
    link.is_bridged = true;
    return ok_status();
  }
  for (const std::string& entry : entries.value()) {
    if (!entry.starts_with(kLower)) continue;
    if (Status added = add_devices(link, entry.substr(kLower.size())); !added) return added;
  }
  return ok_status();
}

}  // namespace

Result<std::optional<DirectLink>> find_direct_link(const IpAddress& address) {
  rtmsg fields{};
  fields.rtm_family = family_of(address);
  fields.rtm_dst_len = address.is_ipv4() ? 32 : 128;
  RouteMessage<rtmsg> route(RTM_GETROUTE, 0, fields, RTA_DST, address);
  const int error = route.exchange();
  // These stand for a missing route, and for those of the types unreachable, prohibit and
  // blackhole.
  if (error == ENETUNREACH || error == EHOSTUNREACH || error == EACCES || error == EINVAL) {
    return std::optional<DirectLink>();
  }
  if (error != 0) return system_error("cannot look up the route", error);
  const nlattr* output = route.find(RTA_OIF);
  if (route.header().rtm_type != RTN_UNICAST || output == nullptr ||
      route.find(RTA_GATEWAY) != nullptr || route.find(RTA_VIA) != nullptr) {
    return std::optional<DirectLink>();
  }
  DirectLink link{.index = mnl_attr_get_u32(output)};
  std::array<char, IF_NAMESIZE> name{};
  if (::if_indextoname(link.index, name.data()) == nullptr) {
    return system_error("cannot find the interface of the route", errno);
  }
  if (const Status added = add_devices(link, name.data()); !added) return added.error();
  return std::optional(std::move(link));
}

Result<std::string> resolve_neighbor(const DirectLink& link, const IpAddress& address) {
  ndmsg fields{};
  fields.ndm_family = family_of(address);
  fields.ndm_ifindex = static_cast<int>(link.index);
  RouteMessage<ndmsg> entry(RTM_GETNEIGH, 0, fields, NDA_DST, address);
  const int error = entry.exchange();
  if (error != 0 && error != ENOENT) return system_error("cannot look up the neighbor", error);
  // NTF_USE would turn a static entry into a dynamic one.
  if (error != 0 || (entry.header().ndm_state & (NUD_PERMANENT | NUD_NOARP)) == 0) {
    fields.ndm_flags = NTF_USE;
    RouteMessage<ndmsg> use(RTM_NEWNEIGH, NLM_F_CREATE | NLM_F_ACK, fields, NDA_DST, address);
    if (const int failed = use.exchange()) return system_error("cannot resolve it", failed);
  }
  const nlattr* mac = error == 0 ? entry.find(NDA_LLADDR) : nullptr;
  if (mac == nullptr) return std::string();
  const std::span bytes(static_cast<const std::uint8_t*>(mnl_attr_get_payload(mac)),
                        std::size_t{mnl_attr_get_payload_len(mac)});
  return fmt::format("{:02x}", fmt::join(bytes, ":"));
}

Result<std::uint32_t> count_dropped_frames(const std::string& device) {
  tcmsg fields{};
  fields.tcm_ifindex = static_cast<int>(::if_nametoindex(device.c_str()));
  if (fields.tcm_ifindex == 0) return system_error("cannot find " + device, errno);
  fields.tcm_parent = TC_H_INGRESS;  // also that of `clsact`, which counts both directions
  RouteMessage<tcmsg> queue(RTM_GETQDISC, NLM_F_ECHO, fields);
  const int error = queue.exchange();
  // For a queue that was removed again, the kernel gives one of the last two, or no reply.
  if (error == ENOENT || error == EINVAL || error == EAGAIN) return 0U;
  if (error != 0) return system_error("cannot query the filters of " + device, error);
  const nlattr* attribute = queue.find(TCA_STATS);
  tc_stats statistics{};
  if (attribute == nullptr || mnl_attr_get_payload_len(attribute) < sizeof statistics) {
    return Error{"the kernel has no statistics for the filters of " + device};
  }
  std::memcpy(&statistics, mnl_attr_get_payload(attribute), sizeof statistics);
  return statistics.drops;
}

}  // namespace clusterd::probes
