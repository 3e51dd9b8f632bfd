#include "resource-agents/drbd/netlink.h"

#include <fmt/core.h>
#include <libmnl/libmnl.h>
#include <linux/genetlink.h>
#include <sys/socket.h>

#include <cerrno>
#include <cstring>
#include <functional>
#include <string_view>
#include <vector>

#include "clusterd/os/file.h"

namespace clusterd::drbd {
namespace {

constexpr std::size_t kNetlinkBuffer = 32768;
constexpr std::size_t kMaxValue = 128;  // the kernel's limit for paths and names

struct DrbdHeader {
  genlmsghdr generic;
  std::uint32_t minor;
  std::int32_t result;
};

// The payload begins with a genlmsghdr, and is at least as long as a DrbdHeader.
using ReplyHandler = std::function<void(std::string_view payload)>;

template <class Value>
Value decoded(std::string_view bytes) {
  Value value{};
  if (bytes.size() >= sizeof value) std::memcpy(&value, bytes.data(), sizeof value);
  return value;
}

// Returns the payload of each attribute in `bytes` by its type.
std::map<std::uint16_t, std::string_view> split_attributes(std::string_view bytes) {
  std::map<std::uint16_t, std::string_view> found;
  const auto add = [](const nlattr* attribute, void* to) {
    (*static_cast<decltype(found)*>(to))[mnl_attr_get_type(attribute)] = {
        static_cast<const char*>(mnl_attr_get_payload(attribute)),
        mnl_attr_get_payload_len(attribute)};
    return MNL_CB_OK;
  };
  mnl_attr_parse_payload(bytes.data(), bytes.size(), add, &found);
  return found;
}

Attributes attributes_of(std::string_view payload) {
  Attributes attributes;
  for (const auto& [group, fields] : split_attributes(payload.substr(sizeof(DrbdHeader)))) {
    for (const auto& [field, value] : split_attributes(fields)) {
      attributes[static_cast<Attribute>(group << 8U | field)] = value;
    }
  }
  return attributes;
}

// The codes are those of drbd_state_rv and drbd_ret_code in linux/drbd.h.
std::string describe_refusal(int code) {
  switch (code) {
    case -1:
      return "the peer is primary";
    case -2:
      return "no up-to-date copy is accessible";
    case -4:
    case -11:
    case 138:
      return "the local disk is not attached";
    case -5:
      return "the peer has no disk";
    case -7:
      return "the fence-peer handler has not confirmed that the peer is stale";
    case -8:
    case 130:
    case 149:
      return "a resynchronization or verification is running";
    case -10:
      return "the peer has rejected the change";
    case -12:
      return "a process has the device open";
    case -15:
      return "the peer is not connected";
    case -18:
    case -19:
      return "another change is in progress";
    case 102:
    case 103:
      return "another resource uses the address and port";
    case 104:
    case 105:
      return "a backing device is missing or in use";
    case 111:
    case 112:
    case 170:
      return "a backing device is too small";
    case 118:
    case 119:
      return "the metadata is unreadable or invalid";
    case 120:
    case 146:
      return "the kernel lacks HMAC or SHA-256";
    case 150:
      return "the disk lacks writes that the device has accepted";
    case 164:
      return "both nodes are primary";
    default:
      return "see the kernel log";
  }
}

class NetlinkSocket {
 public:
  // Looks up DRBD's numbers, which change when its module is loaded again.
  [[nodiscard]] Status open() {
    socket_.reset(::socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_GENERIC));
    if (!socket_) return system_error("cannot open a netlink socket", errno);
    nlmsghdr* message = begin(GENL_ID_CTRL, NLM_F_ACK, genlmsghdr{CTRL_CMD_GETFAMILY, 1, 0});
    mnl_attr_put_strz(message, CTRL_ATTR_FAMILY_NAME, "drbd");
    return exchange(message, [this](std::string_view payload) {
      auto family = split_attributes(payload.substr(sizeof(genlmsghdr)));
      family_ = decoded<std::uint16_t>(family[CTRL_ATTR_FAMILY_ID]);
      auto group = split_attributes(split_attributes(family[CTRL_ATTR_MCAST_GROUPS])[1]);
      events_ = decoded<std::uint32_t>(group[CTRL_ATTR_MCAST_GRP_ID]);
    });
  }

  [[nodiscard]] Status request(Operation operation, std::uint32_t minor,
                               const Attributes& attributes, const ReplyHandler& on_reply) {
    nlmsghdr* message = begin(family_, operation == Operation::get_status ? NLM_F_DUMP : NLM_F_ACK,
                              DrbdHeader{{static_cast<std::uint8_t>(operation), 1, 0}, minor, 0});
    nlattr* nest = nullptr;
    for (const auto& [attribute, value] : attributes) {
      if (value.size() > kMaxValue) return Error{"DRBD limits a path to 127 characters"};
      const auto group = static_cast<std::uint16_t>(static_cast<unsigned>(attribute) >> 8U);
      if (nest == nullptr || mnl_attr_get_type(nest) != group) {
        nest = mnl_attr_nest_start(message, group);
      }
      mnl_attr_put(message, static_cast<std::uint8_t>(attribute), value.size(), value.data());
      mnl_attr_nest_end(message, nest);  // only updates the length
    }
    return exchange(message, on_reply);
  }

  [[nodiscard]] Result<Descriptor> subscribe() && {
    if (::setsockopt(socket_.get(), SOL_NETLINK, NETLINK_ADD_MEMBERSHIP, &events_,
                     sizeof events_) != 0) {
      return system_error("cannot subscribe to DRBD's events", errno);
    }
    return std::move(socket_);
  }

 private:
  template <class Header>
  nlmsghdr* begin(std::uint16_t family, int flags, const Header& header) {
    buffer_.assign(kNetlinkBuffer, 0);
    nlmsghdr* message = mnl_nlmsg_put_header(buffer_.data());
    message->nlmsg_type = family;
    message->nlmsg_flags = static_cast<std::uint16_t>(NLM_F_REQUEST | flags);
    std::memcpy(mnl_nlmsg_put_extra_header(message, sizeof header), &header, sizeof header);
    return message;
  }

  Status exchange(const nlmsghdr* message, ReplyHandler on_reply) {
    const auto deliver = [](const nlmsghdr* reply, void* handler) {
      const std::string_view payload(static_cast<const char*>(mnl_nlmsg_get_payload(reply)),
                                     mnl_nlmsg_get_payload_len(reply));
      if (payload.size() >= sizeof(DrbdHeader)) (*static_cast<ReplyHandler*>(handler))(payload);
      return MNL_CB_OK;
    };
    int step = ::send(socket_.get(), message, message->nlmsg_len, 0) < 0 ? MNL_CB_ERROR : MNL_CB_OK;
    while (step == MNL_CB_OK) {
      const ssize_t size = ::recv(socket_.get(), buffer_.data(), buffer_.size(), 0);
      step = size < 0 ? MNL_CB_ERROR
                      : mnl_cb_run(buffer_.data(), static_cast<std::size_t>(size), 0, 0, deliver,
                                   &on_reply);
    }
    // The dump of a resource that is down ends with ENODEV.
    if (step == MNL_CB_STOP || errno == ENODEV) return ok_status();
    return system_error("the request to the DRBD module failed", errno);
  }

  Descriptor socket_;
  std::vector<char> buffer_;
  std::uint16_t family_ = 0;
  std::uint32_t events_ = 0;
};

}  // namespace

Status call_kernel(Operation operation, std::uint32_t minor, const Attributes& attributes) {
  NetlinkSocket kernel;
  if (Status opened = kernel.open(); !opened) return opened;
  int code = 0;
  std::string explanation;
  const Status sent = kernel.request(operation, minor, attributes, [&](std::string_view reply) {
    code = decoded<DrbdHeader>(reply).result;
    explanation = attributes_of(reply)[Attribute::explanation].c_str();
  });
  // A change of state succeeds with 1 to 4, and any other operation with 101.
  if (!sent || (code > 0 && code <= 101)) return sent;
  return Error{fmt::format("DRBD error {}: {}", code,
                           explanation.empty() ? describe_refusal(code) : explanation)};
}

Result<std::map<std::uint32_t, Attributes>> read_kernel_settings(const std::string& resource) {
  NetlinkSocket kernel;
  if (const Status opened = kernel.open(); !opened) return opened.error();
  std::map<std::uint32_t, Attributes> devices;
  const Status sent =
      kernel.request(Operation::get_status, kNoMinor, {{Attribute::resource, text_value(resource)}},
                     [&](std::string_view reply) {
                       devices[decoded<DrbdHeader>(reply).minor] = attributes_of(reply);
                     });
  if (!sent) return sent.error();
  devices.erase(kNoMinor);
  return devices;
}

Result<Descriptor> subscribe_to_changes() {
  NetlinkSocket kernel;
  if (const Status opened = kernel.open(); !opened) return opened.error();
  return std::move(kernel).subscribe();
}

}  // namespace clusterd::drbd
