#include "fencing/watchdog/watchdog_client.h"

#include <cstring>
#include <fstream>
#include <iterator>
#include <utility>

#include "clusterd/base/text.h"

namespace clusterd::watchdog {
namespace {

// Returns the reason from a file with the contents "BOOT REASON". An entry of the current boot is
// ignored, because that reset has not happened.
std::string read_reason(const std::string& file, const std::string& boot) {
  std::ifstream in(file);
  const std::string text{std::istreambuf_iterator<char>(in), {}};
  const std::size_t space = text.find(' ');
  if (space == std::string::npos || text.substr(0, space) == boot) return {};
  return trimmed(text.substr(space));
}

}  // namespace

WatchdogClient::WatchdogClient(Loop& loop, Sink<WatchdogEvent>& events,
                               WatchdogClientOptions options)
    : events_(events),
      options_(std::move(options)),
      last_reset_(read_reason(options_.reason_file, options_.boot)),
      connection_(loop, options_.socket,
                  {[this] { connected(); }, [this](std::string_view packet) { receive(packet); },
                   [this](const std::string& why) { disconnected(why); }}),
      ring_(options_.ring) {
  if (!options_.device.empty()) {
    connection_.connect();
    return;
  }
  WatchdogReply none;
  set_text(none.problem, "watchdog_device is not set in its clusterd.yaml");
  post_status(none);
}

void WatchdogClient::connected() {
  sent_ = closed_ = 0;
  if (request_) send(*request_);
}

// The server may still be feeding until the last deadline, but its state is unknown.
void WatchdogClient::disconnected(const std::string& why) {
  if (std::exchange(unreachable_, why) == why) return;
  WatchdogReply gone = last_.value_or(WatchdogReply{});  // the hardware keeps counting
  set_text(gone.problem, "clusterd-watchdog cannot be reached: " + why);
  post_status(gone);
}

void WatchdogClient::receive(std::string_view packet) {
  if (packet.size() < kMinReplySize) return connection_.drop("it sent a truncated packet");
  WatchdogReply reply;
  std::memcpy(&reply, packet.data(), std::min(packet.size(), sizeof reply));
  unreachable_.clear();
  // Ignore a status that predates the close request.
  if (reply.number < closed_) return;
  if (request_ && request_->close != 0) request_.reset();  // the close request was processed
  post_status(reply);
}

// While a close request is pending, the last status is stale and must not be posted again. The
// event for the server's reply will carry the new `ring`.
void WatchdogClient::set_ring(Duration ring) {
  const bool closing = request_ && request_->close != 0;
  if (std::exchange(ring_, ring) != ring && last_ && !closing) post_status(WatchdogReply(*last_));
}

void WatchdogClient::post_status(const WatchdogReply& reply) {
  last_ = reply;
  WatchdogChanged event;
  event.open = reply.open != 0;
  event.until = Instant(Duration(reply.until_ms));
  event.lease = Duration(reply.lease_ms);
  event.timeout = std::chrono::seconds(reply.timeout_s);
  event.device = text_of(reply.identity);
  if (unsafe_.empty()) unsafe_ = text_of(reply.unsafe);
  event.unsafe = unsafe_;
  event.problem = text_of(reply.problem);
  event.last_reset = last_reset_;
  event.ring = ring_;
  event.missed_reset = last_reset_.ends_with(kMissedReset);
  events_.post(std::move(event));
}

void WatchdogClient::send(WatchdogRequest request) {
  request.number = ++sent_;
  if (request.close != 0) closed_ = request.number;
  connection_.send({reinterpret_cast<const char*>(&request), sizeof request});
}

void WatchdogClient::renew(const RenewWatchdog& request) {
  WatchdogRequest packet;
  packet.until_ms = request.until.time_since_epoch().count();
  packet.lease_ms = request.lease.count();
  packet.timeout_s = std::chrono::duration_cast<std::chrono::seconds>(request.timeout).count();
  set_text(packet.device, options_.device);
  set_text(packet.boot, options_.boot);
  request_ = packet;
  send(packet);
}

void WatchdogClient::close() {
  if (!request_) request_.emplace();
  request_->close = 1;
  send(*request_);
}

}  // namespace clusterd::watchdog
