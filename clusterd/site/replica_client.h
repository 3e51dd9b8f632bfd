// ReplicaClient: finds the receiving node of the other site, and exchanges the messages of the data
// protocol with it. Its calls block, and it calls the functions of its options on several threads.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <future>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "clusterd/model/data/site.h"
#include "clusterd/site/delta/data_protocol.h"
#include "clusterd/site/https/client.h"
#include "clusterd/site/sealed_credentials.h"

namespace clusterd::site {

// Shares a bandwidth among the uploads to one site. Thread-safe.
class BandwidthLimit {
 public:
  using Time = std::chrono::steady_clock::time_point;

  // 0 means no limit.
  void set_rate(std::uint64_t bytes_per_second);
  // Accounts for bytes that were sent, and returns how long their sender must wait.
  [[nodiscard]] Duration charge(std::uint64_t bytes, Time now);

 private:
  std::mutex mutex_;
  std::uint64_t rate_ = 0;
  Time paid_until_;
};

class ReplicaClient {
 public:
  struct Options {
    std::string site;
    PeerSite peer;
    KeyFiles keys;
    std::shared_ptr<BandwidthLimit> limit;
    std::function<bool(Duration)> pause;       // returns false if the request is to be abandoned
    std::function<void(std::uint64_t)> count;  // receives the number of bytes that were sent
  };

  explicit ReplicaClient(Options options) : options_(std::move(options)) {}

  // Tries each address once, from the one that has answered last. Fails if none belongs to the
  // receiving node, in which case the request may nevertheless have been executed.
  [[nodiscard]] Result<DataReply> exchange(const DataRequest& request);
  // Like exchange(), but returns when the request has been passed to the kernel, so that the next
  // one can follow on another connection. The requests of one caller then do not compete for a slow
  // link. It tries only one address. Unless the reply is `ok`, the later requests are abandoned
  // until exchange() is called. The result must be destroyed before this object, and then waits.
  [[nodiscard]] std::future<Result<DataReply>> begin_exchange(DataRequest request);

 private:
  using OnSent = std::function<void()>;  // is empty except for begin_exchange()

  [[nodiscard]] Result<DataReply> exchange(const DataRequest& request, const OnSent& on_sent);
  [[nodiscard]] Result<DataReply> find_and_post(Client& client, const DataRequest& request);
  [[nodiscard]] Result<DataReply> post(Client& client, const std::string& address,
                                       const EncodedRequest& body, const OnSent& on_sent);

  const Options options_;
  std::atomic<std::size_t> address_{0};
  std::atomic<bool> has_failed_{false};        // a begin_exchange() since the last exchange()
  std::mutex mutex_;                           // guards `idle_`
  std::vector<std::unique_ptr<Client>> idle_;  // the last one was used last
};

}  // namespace clusterd::site
