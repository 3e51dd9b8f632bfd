#include "clusterd/site/replica_client.h"

#include <fmt/core.h>

#include <algorithm>
#include <optional>
#include <system_error>
#include <utility>

namespace clusterd::site {
namespace {

constexpr Duration kReplicaConnectTimeout{3000};
constexpr Duration kReplicaStallTimeout{20'000};
// A sender that wakes up late, or has been idle, may catch up on this much.
constexpr Duration kBandwidthBurst{100};
// For all VMs of this node together, because the other site buffers only 32 parts.
constexpr int kMaxUnawaitedRequests = 3;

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
  return exchange(request, {});
}

std::future<Result<DataReply>> ReplicaClient::begin_exchange(DataRequest request) {
  static std::atomic<int> running{0};
  std::promise<void> sent;
  const std::future<void> may_return = sent.get_future();
  auto run = [this, own = std::move(request), signal = std::move(sent)]() mutable {
    const bool is_unawaited = ++running <= kMaxUnawaitedRequests;
    std::optional<std::promise<void>> pending(std::move(signal));  // its end wakes the caller
    auto reply = exchange(own, [&] {
      if (is_unawaited) pending.reset();
    });
    --running;
    return reply;
  };
  try {
    auto reply = std::async(std::launch::async, std::move(run));
    may_return.wait();
    return reply;
  } catch (const std::system_error& error) {
    return std::async(std::launch::deferred,
                      [cause = Error{error.what()}] { return Result<DataReply>(cause); });
  }
}

Result<DataReply> ReplicaClient::exchange(const DataRequest& request, const OnSent& on_sent) {
  std::unique_lock lock(mutex_);
  if (idle_.empty()) {
    auto credentials = open_credentials(options_.keys, options_.peer.credentials);
    if (!credentials) return credentials.error();
    idle_.push_back(std::make_unique<Client>(options_.site, std::move(credentials).value()));
  }
  std::unique_ptr<Client> client = std::move(idle_.back());
  idle_.pop_back();
  lock.unlock();
  auto reply = on_sent ? post(*client, options_.peer.declaration.addresses.at(address_),
                              encode_without_copy(request), on_sent)
                       : find_and_post(*client, request);
  if (on_sent && !(reply && reply.value().code == DataCode::ok)) has_failed_ = true;
  lock.lock();
  // The other connections have probably failed too, or are not needed after the end of a delta.
  if (!reply || reply.value().status.upload.empty()) idle_.clear();
  idle_.push_back(std::move(client));
  return reply;
}

Result<DataReply> ReplicaClient::find_and_post(Client& client, const DataRequest& request) {
  const std::vector<std::string>& addresses = options_.peer.declaration.addresses;
  const EncodedRequest body = encode_without_copy(request);
  const EncodedRequest query =
      encode_without_copy({request.plan, request.generation, request.vm, QueryReplica{}});
  const auto is_receiving = [](const Result<DataReply>& reply) {
    return reply && reply.value().code != DataCode::not_receiving;
  };
  std::optional<Error> problem;
  const std::size_t first = address_;
  const bool is_in_doubt = has_failed_.exchange(false);
  for (std::size_t tried = 0; tried < addresses.size() && options_.pause(Duration(0)); ++tried) {
    const std::string& address = addresses[(first + tried) % addresses.size()];
    // A part is too large to be sent to a node that may not want it.
    const bool asks = (tried > 0 || is_in_doubt) && body.head != query.head;
    auto reply = post(client, address, asks ? query : body, {});
    if (asks && is_receiving(reply)) reply = post(client, address, body, {});
    if (is_receiving(reply)) return reply;
    if (!reply && !problem) problem = reply.error();
    address_ = (first + tried + 1) % addresses.size();
  }
  return problem.value_or(Error{"no address of " + options_.site + " accepts this VM yet"});
}

Result<DataReply> ReplicaClient::post(Client& client, const std::string& address,
                                      const EncodedRequest& body, const OnSent& on_sent) {
  const std::uint64_t size = body.head.size() + body.data.size();
  std::uint64_t charged = 0;
  const auto charge = [&](std::uint64_t sent) {
    // The count begins again if a connection that was kept open has been closed.
    const std::uint64_t bytes = sent >= charged ? sent - charged : sent;
    charged = sent;
    options_.count(bytes);
    const bool goes_on =
        options_.pause(options_.limit->charge(bytes, std::chrono::steady_clock::now()));
    if (on_sent && sent == size) on_sent();
    return goes_on && !(on_sent && sent < size && has_failed_);
  };
  const ClientResult result = client.send(address, {.path = kDataPath,
                                                    .body = body.head,
                                                    .tail = body.data.view(),
                                                    .max_response = kMaxDataMessage,
                                                    .connect_timeout = kReplicaConnectTimeout,
                                                    .stall_timeout = kReplicaStallTimeout,
                                                    .progress = charge});
  if (const auto* failure = std::get_if<ClientFailure>(&result)) return Error{failure->message};
  charge(size);
  const auto& response = std::get<ClientResponse>(result);
  if (response.status != 200) {
    return Error{fmt::format("{} has answered with HTTP status {}", address, response.status)};
  }
  auto reply = decode_data_reply(response.body);
  if (!reply) return reply.error().in(address);
  return reply;
}

}  // namespace clusterd::site
