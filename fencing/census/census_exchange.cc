#include "fencing/census/census_exchange.h"

#include <chrono>
#include <optional>
#include <random>
#include <thread>
#include <utility>
#include <variant>

#include "clusterd/adapters/corosync/side_group.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "fencing/census/count_guests.h"
#include "fencing/census/writer_watch.h"

namespace clusterd::census {
namespace {

// The number is the version of the packets.
constexpr std::string_view kGroup = "clusterd-census-1";
constexpr Duration kReplyTimeout{3000};
constexpr Duration kReconnectInterval{2000};

struct Request {
  NodeId node;
  std::optional<DaemonOutage> outage;

  CLUSTERD_FIELDS(s.node, s.outage);
};

struct Packet {
  std::uint64_t number = 0;
  std::variant<Request, Census, std::string> body;  // the string is the reason for a failure

  CLUSTERD_FIELDS(s.number, s.body);
};

// Returns when the connection fails.
void reply_to_requests(corosync::SideGroup& group, WriterWatch& writers) {
  while (const auto received = group.receive(std::chrono::minutes(1))) {
    for (const auto& [sender, bytes] : received.value()) {
      const auto packet = from_bytes<Packet>(bytes);
      const auto* request = packet ? std::get_if<Request>(&packet->body) : nullptr;
      if (request == nullptr || request->node != group.self()) continue;
      const auto census = take_local_census();
      Packet reply = census ? Packet{packet->number, census.value()}
                            : Packet{packet->number, census.error().message};
      if (auto* found = std::get_if<Census>(&reply.body); found != nullptr && request->outage) {
        found->writers_ended = writers.ask(*request->outage);
      }
      if (!group.send(to_bytes(reply))) return;
    }
  }
}

Result<Census> ask(const Request& request) {
  using Clock = std::chrono::steady_clock;
  const auto joined = corosync::SideGroup::join(kGroup);
  if (!joined) return joined.error();
  corosync::SideGroup& group = *joined.value();
  std::random_device random;
  const std::uint64_t number = std::uniform_int_distribution<std::uint64_t>()(random);
  if (const Status sent = group.send(to_bytes(Packet{number, request})); !sent) {
    return sent.error();
  }
  const auto deadline = Clock::now() + kReplyTimeout;
  for (auto now = Clock::now(); now < deadline; now = Clock::now()) {
    const auto received = group.receive(std::chrono::ceil<Duration>(deadline - now));
    if (!received) return received.error();
    for (const auto& [sender, bytes] : received.value()) {
      const auto packet = from_bytes<Packet>(bytes);
      if (sender != request.node || !packet || packet->number != number) continue;
      if (const auto* census = std::get_if<Census>(&packet->body)) return *census;
      if (const auto* why = std::get_if<std::string>(&packet->body)) {
        return Error{sanitize_line(*why)};
      }
    }
  }
  return Error{"its clusterd-heartbeat does not reply"};
}

}  // namespace

// A failure is not logged here. It is normal on a satellite, and the daemon that asks reports it.
void serve_censuses() {
  WriterWatch writers(WriterWatch::Host{});
  for (;; std::this_thread::sleep_for(kReconnectInterval)) {
    if (const auto group = corosync::SideGroup::join(kGroup)) {
      reply_to_requests(*group.value(), writers);
    }
  }
}

void CensusClient::take(const TakeCensus& request) {
  if (std::exchange(is_waiting_, true)) return;
  worker_.submit([this, request] {
    return [this, request, found = ask({request.node, request.outage})] {
      is_waiting_ = false;
      const std::string problem = found ? ""
                                        : "Cannot count the guests of the node with the id " +
                                              std::to_string(request.node.value) + ": " +
                                              found.error().message;
      if (std::exchange(problem_, problem) != problem && !found) hooks_.warn(problem);
      if (found) hooks_.post(ReportCensus{request.node, request.asked, found.value()});
    };
  });
}

}  // namespace clusterd::census
