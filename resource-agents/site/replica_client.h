// ReplicaClient: finds the receiving node of the other site, and exchanges the messages of the data
// protocol with it. Its calls block.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "clusterd/model/data/site.h"
#include "resource-agents/site/delta/data_protocol.h"
#include "resource-agents/site/https/client.h"
#include "resource-agents/site/sealed_credentials.h"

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

 private:
  [[nodiscard]] Result<DataReply> post(const std::string& address, std::string_view body);

  const Options options_;
  std::optional<Client> client_;
  std::size_t address_ = 0;
};

}  // namespace clusterd::site
