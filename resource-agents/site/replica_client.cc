#include "resource-agents/site/replica_client.h"

#include <fmt/core.h>

#include <algorithm>

namespace clusterd::site {
namespace {

constexpr Duration kReplicaConnectTimeout{3000};
constexpr Duration kReplicaStallTimeout{20'000};
// A sender that wakes up late, or has been idle, may catch up on this much.
constexpr Duration kBandwidthBurst{100};

}  // namespace

void BandwidthLimit::set_rate(std::uint64_t bytes_per_second) {
  const std::lock_guard lock(mutex_);
  rate_ = bytes_per_second;
}

Duration BandwidthLimit::charge(std::uint64_t bytes, Time now) {
  const std::lock_guard lock(mutex_);
  if (rate_ == 0 || bytes == 0) return Duration(0);
  paid_until_ = std::max(paid_until_, now - kBandwidthBurst) +
                std::chrono::nanoseconds(bytes * 1'000'000'000 / rate_);
  return std::max(Duration(0), std::chrono::duration_cast<Duration>(paid_until_ - now));
}

Result<DataReply> ReplicaClient::exchange(const DataRequest& request) {
  if (!client_) {
    auto credentials = open_credentials(options_.keys, options_.peer.credentials);
    if (!credentials) return credentials.error();
    client_.emplace(options_.site, std::move(credentials).value());
  }
  const std::vector<std::string>& addresses = options_.peer.declaration.addresses;
  const std::string body = encode_data_request(request);
  const std::string query =
      encode_data_request({request.plan, request.generation, request.vm, QueryReplica{}});
  const auto is_receiving = [](const Result<DataReply>& reply) {
    return reply && reply.value().code != DataCode::not_receiving;
  };
  std::optional<Error> problem;
  for (std::size_t tried = 0; tried < addresses.size() && options_.pause(Duration(0)); ++tried) {
    const std::string& address = addresses[address_];
    // A part is too large to be sent to a node that may not want it.
    auto reply = post(address, tried == 0 ? body : query);
    if (is_receiving(reply) && tried > 0 && body != query) reply = post(address, body);
    if (is_receiving(reply)) return reply;
    if (!reply && !problem) problem = reply.error();
    address_ = (address_ + 1) % addresses.size();
  }
  return problem.value_or(Error{"no address of " + options_.site + " accepts this VM yet"});
}

Result<DataReply> ReplicaClient::post(const std::string& address, std::string_view body) {
  std::uint64_t charged = 0;
  const auto charge = [&](std::uint64_t sent) {
    // The count begins again if a connection that was kept open has been closed.
    const std::uint64_t bytes = sent >= charged ? sent - charged : sent;
    charged = sent;
    options_.count(bytes);
    return options_.pause(options_.limit->charge(bytes, std::chrono::steady_clock::now()));
  };
  const ClientResult result = client_->send(address, {.path = kDataPath,
                                                      .body = body,
                                                      .max_response = kMaxDataMessage,
                                                      .connect_timeout = kReplicaConnectTimeout,
                                                      .stall_timeout = kReplicaStallTimeout,
                                                      .progress = charge});
  if (const auto* failure = std::get_if<ClientFailure>(&result)) return Error{failure->message};
  charge(body.size());
  const auto& response = std::get<ClientResponse>(result);
  if (response.status != 200) {
    return Error{fmt::format("{} has answered with HTTP status {}", address, response.status)};
  }
  auto reply = decode_data_reply(response.body);
  if (!reply) return reply.error().in(address);
  return reply;
}

}  // namespace clusterd::site
