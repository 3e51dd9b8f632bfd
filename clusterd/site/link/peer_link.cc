#include "clusterd/site/link/peer_link.h"

#include <fmt/core.h>
#include <sys/resource.h>

#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/codec/site_message.h"
#include "clusterd/domain/standby.h"
#include "clusterd/os/start_thread.h"
#include "clusterd/site/channel/channel.h"
#include "clusterd/site/pairing/certificates.h"

namespace clusterd::site {
namespace {

static_assert(kMaxLinkMessage > kMaxOfferSize);

constexpr Duration kLinkRetry{1000};
constexpr int kQuickLinkRetries = 30;  // after these, the normal interval applies
constexpr Duration kLinkTimeout{4000};
// The last bytes of a large message wait in the socket's buffer, which looks like a stall.
constexpr std::size_t kSlowLinkBytesPerMs = 100;
// Requests are answered at most at this rate: 100 a second, and 8 MB a second.
constexpr Duration kAnswerPause{10};
constexpr std::size_t kAnsweredBytesPerMs = 8000;

// An authority that cannot be loaded would stop the receiver for all sites.
Result<SiteMessage> read_site_message(std::string_view bytes) {
  auto message = decode_site_message(bytes);
  if (!message || !message.value().view) return message;
  const std::string& authority = message.value().view->renewal.next_authority;
  const Status usable = authority.empty() ? ok_status() : check_authority(authority);
  if (!usable) return usable.error().in("cannot use its next authority");
  return message;
}

}  // namespace

PeerLink::PeerLink(std::string site, PeerSite peer, std::string message, KeyFiles keys,
                   Sink<SiteLinkEvent>& events)
    : site_(std::move(site)),
      peer_(std::move(peer)),
      keys_(std::move(keys)),
      events_(events),
      message_(std::make_shared<const std::string>(std::move(message))),
      thread_(start_thread_without_signals([this] { run(); })) {}

PeerLink::~PeerLink() {
  stop();
  thread_.join();
}

void PeerLink::stop() {
  const std::lock_guard lock(mutex_);
  stopping_ = true;
  changed_.notify_all();
}

void PeerLink::publish(std::string message) {
  const std::lock_guard lock(mutex_);
  if (message == *message_) return;
  message_ = std::make_shared<const std::string>(std::move(message));
  changed_.notify_all();
}

void PeerLink::run() {
  ::setpriority(PRIO_PROCESS, 0, 0);  // affects only this thread; the daemon runs at Nice=-5
  int retries = 0;
  std::unique_lock lock(mutex_);
  while (!stopping_) {
    const auto sent = message_;
    lock.unlock();
    const bool answered = exchange(*sent);
    lock.lock();
    const bool hurry = !answered && retries < kQuickLinkRetries;
    retries = answered ? 0 : retries + (hurry ? 1 : 0);
    changed_.wait_for(lock, hurry ? kLinkRetry : kSiteExchangeInterval,
                      [&] { return stopping_ || message_ != sent; });
  }
}

bool PeerLink::exchange(const std::string& message) {
  const auto report = [&](const std::string& error) {
    if (!stopping_) events_.post(SiteUnreachable{site_, sanitize_line(error, kSiteDetailLimit)});
    return false;
  };
  if (!client_) {
    auto credentials = open_credentials(keys_, peer_.credentials);
    if (!credentials) return report(credentials.error().message);
    client_.emplace(site_, std::move(credentials).value());
  }
  const std::vector<std::string>& addresses = peer_.declaration.addresses;
  std::string errors;
  bool replied = false;
  for (std::size_t i = 0; i < addresses.size() && !stopping_; ++i) {
    const std::size_t index = (preferred_ + i) % addresses.size();
    const Result<bool> has_view = exchange_with(addresses[index], message);
    if (has_view && has_view.value()) {
      preferred_ = index;
      return true;
    }
    replied = replied || has_view.ok();
    if (!has_view) add_to_list(errors, has_view.error().message, "; ");
  }
  return !replied && report(errors);
}

Result<bool> PeerLink::exchange_with(const std::string& address, const std::string& message) {
  const ClientResult result = client_->send(
      address, {.path = kLinkPath,
                .body = message,
                .max_response = kMaxLinkMessage,
                .connect_timeout = kLinkTimeout,
                .stall_timeout = kLinkTimeout + Duration(message.size() / kSlowLinkBytesPerMs),
                .progress = [this](std::uint64_t) { return !stopping_; }});
  if (const auto* failure = std::get_if<ClientFailure>(&result)) return Error{failure->message};
  const auto& response = std::get<ClientResponse>(result);
  if (response.status != 200) {
    note_contact();
    return Error{fmt::format("{}: HTTP status {}: {}", address, response.status,
                             sanitize_line(response.body, 100))};
  }
  const Result<bool> has_view = receive(response.body);
  return has_view ? has_view : has_view.error().in(address);
}

Result<bool> PeerLink::receive(std::string_view bytes) {
  if (stopping_) return false;
  const auto message = read_site_message(bytes);
  if (!message) {
    // Even an invalid message shows that a host of that site is on (P5).
    events_.post(SiteContacted{site_, std::nullopt, message.error().message});
    return message.error();
  }
  events_.post(SiteContacted{site_, message.value().view});
  if (!message.value().view) return false;
  events_.post(domain::receive_offers(site_, peer_.declaration, message.value().offers));
  return true;
}

std::string PeerLink::answer(std::string_view request) {
  std::this_thread::sleep_until(next_answer_);
  if (const Result<bool> received = receive(request); !received) {
    events_.post(SiteUnreachable{site_, sanitize_line(received.error().message, kSiteDetailLimit)});
  }
  next_answer_ = Clock::now() + kAnswerPause + Duration(request.size() / kAnsweredBytesPerMs);
  const std::lock_guard lock(mutex_);
  return stopping_ ? encode(SiteMessage{}) : *message_;  // a stopped link has noted no contact
}

void PeerLink::note_contact() {
  const std::lock_guard lock(mutex_);
  if (stopping_ || Clock::now() < next_contact_) return;
  next_contact_ = Clock::now() + kLinkRetry;
  events_.post(SiteContacted{site_, std::nullopt});
}

}  // namespace clusterd::site
