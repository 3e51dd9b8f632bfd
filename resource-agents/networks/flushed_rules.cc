#include "resource-agents/networks/flushed_rules.h"

#include <libmnl/libmnl.h>
#include <libvirt/libvirt.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netlink.h>
#include <sys/socket.h>
#include <sys/types.h>

#include <array>
#include <cerrno>
#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"
#include "clusterd/os/tool.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::networks {
namespace {

constexpr Duration kRuleToolTimeout{30000};

}  // namespace

Result<Descriptor> subscribe_to_rules() {
  Descriptor socket(
      ::socket(AF_NETLINK, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_NETFILTER));
  sockaddr_nl address{};
  address.nl_family = AF_NETLINK;
  address.nl_groups = 1U << (NFNLGRP_NFTABLES - 1);
  if (!socket || ::bind(socket.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) != 0) {
    return system_error("cannot watch the nftables rules", errno);
  }
  return Result<Descriptor>(std::move(socket));
}

bool read_table_deletion(const Descriptor& socket) {
  // The kernel joins the messages of a transaction into datagrams of at most this size.
  alignas(nlmsghdr) std::array<char, 8192> datagram{};
  const ssize_t size = ::recv(socket.get(), datagram.data(), datagram.size(), 0);
  if (size < 0) return errno == ENOBUFS;
  int rest = static_cast<int>(size);
  for (const auto* message = reinterpret_cast<const nlmsghdr*>(datagram.data());
       mnl_nlmsg_ok(message, rest); message = mnl_nlmsg_next(message, &rest)) {
    if (NFNL_MSG_TYPE(message->nlmsg_type) == NFT_MSG_DELTABLE) return true;
  }
  return false;
}

Result<bool> has_address_table() {
  const auto ran = run_tool({"nft", "list", "tables"}, kRuleToolTimeout, ToolStderr::captured);
  if (!ran) return ran.error();
  const std::string& output = ran.value().output;
  if (!ran.value().succeeded)
    return Error{"nft cannot list its tables: " + output.substr(0, output.find('\n'))};
  return output.find("table bridge clusterd_addresses\n") != std::string::npos;
}

Status reload_port_filters(const std::string& libvirt_uri) {
  libvirt::CallCounter calls;
  const auto connection = libvirt::open_connection(libvirt_uri, calls);
  if (!connection) return connection.error();
  const int ports = virConnectListAllNWFilterBindings(connection.value().get(), nullptr, 0);
  if (ports < 0) return libvirt::last_error("cannot list the filtered ports");
  if (ports == 0) return ok_status();
  // The API cannot do this. A binding that is deleted and created again could outlive its guest.
  for (const char* unit : {"libvirtd.service", "virtnwfilterd.service"}) {
    const auto ran =
        run_tool({"systemctl", "reload", unit}, kRuleToolTimeout, ToolStderr::discarded);
    if (!ran) return ran.error();
    if (ran.value().succeeded) return ok_status();
  }
  return Error{"systemctl can reload neither libvirtd.service nor virtnwfilterd.service"};
}

}  // namespace clusterd::networks
