// PeerLink: this node's exchange of protocol messages with one other site (ports/site_link.h).
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>

#include "clusterd/base/result.h"
#include "clusterd/ports/sink.h"
#include "clusterd/ports/site_link.h"
#include "clusterd/site/https/client.h"
#include "clusterd/site/sealed_credentials.h"

namespace clusterd::site {

// Any thread may call any function.
class PeerLink {
 public:
  // `message` is the first one to send, as encoded. `events` outlives the link.
  PeerLink(std::string site, PeerSite peer, std::string message, KeyFiles keys,
           Sink<SiteLinkEvent>& events);
  // Waits up to about a second for a request in progress to be cancelled.
  ~PeerLink();
  PeerLink(const PeerLink&) = delete;
  PeerLink& operator=(const PeerLink&) = delete;

  // Replaces the message, and sends it at once if it differs.
  void publish(std::string message);
  // Ends the sending without waiting.
  void stop();

  // Posts the events for a request of the other site, and returns the reply. Calls must not
  // overlap. They are delayed to keep a hostile site from flooding the engine.
  [[nodiscard]] std::string answer(std::string_view request);
  // Reports a delta or another request of the other site as a contact (P5), at most once a second.
  void note_contact();

 private:
  using Clock = std::chrono::steady_clock;

  void run();
  // Tries each address until one replies with a view. Returns whether one has.
  [[nodiscard]] bool exchange(const std::string& message);
  // Each returns whether the other site's message had a view.
  [[nodiscard]] Result<bool> exchange_with(const std::string& address, const std::string& message);
  [[nodiscard]] Result<bool> receive(std::string_view bytes);

  const std::string site_;
  const PeerSite peer_;
  const KeyFiles keys_;
  Sink<SiteLinkEvent>& events_;
  std::optional<Client> client_;  // with `preferred_`, used only by run()
  std::size_t preferred_ = 0;     // the address that has last replied with a view
  Clock::time_point next_answer_;
  std::atomic<bool> stopping_ = false;
  std::mutex mutex_;  // guards the next two
  std::shared_ptr<const std::string> message_;
  Clock::time_point next_contact_;
  std::condition_variable changed_;
  std::thread thread_;
};

}  // namespace clusterd::site
