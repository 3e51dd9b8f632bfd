// GuestAgent: asynchronous queries to a guest's QEMU guest agent, and for the guest's I/O counters.
//
// No call blocks. Each handler is called exactly once, at most about two seconds after the timeout,
// on a thread that it must not block. During the destruction of the implementation, a reply may be
// lost or arrive late, so a handler must own everything that it uses.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd::libvirt {

struct AgentFailure {
  enum class Kind : std::uint8_t {
    // The agent is not connected, timed out or sent an invalid reply. Only this kind suggests that
    // the guest has failed.
    unresponsive,
    rejected,  // the agent is alive and replied with an error
    frozen,    // the guest's file systems are frozen, or this process is freezing or thawing them
    // The guest is not at fault: libvirt is busy or unreachable, another client is using the agent,
    // or the domain is paused or absent.
    not_sent,
  };

  Kind kind = Kind::not_sent;
  std::string detail;  // untrusted text of any length
};

template <class T>
using AgentReply = std::variant<T, AgentFailure>;

// Sends one JSON command to the agent of one guest, and blocks until the reply or a timeout.
using AgentCommand = std::function<AgentReply<std::string>(const std::string& json)>;

struct AgentAlive {};

// I/O counters since the guest started. A counter is nullopt if libvirt cannot read it now.
struct GuestIoCounters {
  std::optional<std::uint64_t> block_writes;  // write requests, summed over all disks
  std::optional<std::uint64_t> packets_sent;  // summed over all interfaces
  std::optional<std::uint64_t> block_reads{};
};

class GuestAgent {
 public:
  template <class T>
  using ReplyHandler = std::function<void(AgentReply<T>)>;

  virtual ~GuestAgent() = default;

  virtual void ping(VmId vm, Duration timeout, ReplyHandler<AgentAlive> on_reply) = 0;
  // Sends one JSON command unchanged. The reply is the agent's JSON, which can be megabytes long.
  virtual void command(VmId vm, std::string json, Duration timeout,
                       ReplyHandler<std::string> on_reply) = 0;
  // Returns the IP addresses that the agent reports, those of the interfaces in the domain XML
  // first. Omits loopback addresses on the loopback interface, and IPv6 link-local addresses. The
  // result is untrusted (see probes::AddressFilter).
  virtual void addresses(VmId vm, Duration timeout,
                         ReplyHandler<std::vector<std::string>> on_reply) = 0;
  // Reads the counters from libvirt, without involving the guest. Replies within two seconds.
  virtual void output(VmId vm, ReplyHandler<GuestIoCounters> on_reply) = 0;
};

}  // namespace clusterd::libvirt
