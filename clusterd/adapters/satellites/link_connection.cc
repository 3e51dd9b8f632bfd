#include "clusterd/adapters/satellites/link_connection.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "clusterd/adapters/corosync/sealed_datagram.h"
#include "clusterd/model/limits.h"
#include "clusterd/os/file.h"

namespace clusterd::satellites {
namespace {

constexpr const char* kLinkPurpose = "clusterd satellite link 1";
constexpr int kRecordsPerTransfer = 16;  // in each direction, so that the links take turns

}  // namespace

std::vector<tls::SharedKey> link_keys(std::span<const std::string> secrets) {
  std::vector<tls::SharedKey> keys;
  for (const std::string& secret : secrets) {
    std::string identity;
    for (const char byte : corosync::derive_key(secret, "clusterd key identity").substr(0, 8)) {
      identity += fmt::format("{:02x}", static_cast<std::uint8_t>(byte));
    }
    keys.push_back({identity, secret});
  }
  return keys;
}

LinkConnection::LinkConnection(Descriptor socket, std::unique_ptr<tls::PskSession> session,
                               Phase phase, std::size_t max_frame, Allowance allowance)
    : socket_(std::move(socket)),
      session_(std::move(session)),
      phase_(phase),
      awaited_(phase == Phase::connecting ? POLLOUT : POLLIN),
      reader_(max_frame),
      full_allowance_(allowance),
      allowance_(allowance) {}

Result<LinkConnection> LinkConnection::connect(const sockaddr_storage& from,
                                               const sockaddr_storage& to,
                                               std::vector<tls::SharedKey> keys) {
  auto socket = tls::begin_connect(from, to);
  if (!socket) return socket.error();
  auto session = tls::PskSession::start(socket.value().get(), tls::PskSession::Side::client,
                                        kLinkPurpose, std::move(keys));
  if (!session) return session.error();
  // A frame holds a message or a snapshot, and its own header.
  return LinkConnection(std::move(socket).value(), std::move(session).value(), Phase::connecting,
                        limits::kMessage + limits::kText, {20'000, 64 << 20});
}

Result<LinkConnection> LinkConnection::accept(Descriptor socket, std::vector<tls::SharedKey> keys) {
  auto session = tls::PskSession::start(socket.get(), tls::PskSession::Side::server, kLinkPurpose,
                                        std::move(keys));
  if (!session) return session.error();
  // The Relay queues no more than this for one satellite.
  constexpr std::size_t kMaxFrame = 32 << 20;
  return LinkConnection(std::move(socket), std::move(session).value(), Phase::handshake, kMaxFrame,
                        {500, 4 << 20});
}

bool LinkConnection::uses_one_of(std::span<const tls::SharedKey> keys) const {
  return std::ranges::find(keys, session_->identity(), &tls::SharedKey::identity) != keys.end();
}

pollfd LinkConnection::event() const {
  if (!is_authenticated()) return {socket_.get(), awaited_, 0};
  const bool writes = !record_.empty() || !writer_.empty() || is_finishing_ != is_shut_down_;
  const int events = (allowance_.remains() ? POLLIN : 0) | (writes ? POLLOUT : 0);
  return {events == 0 ? -1 : socket_.get(), static_cast<short>(events), 0};
}

// Reading comes first, because the peer's last frame may have the reason for its close.
Status LinkConnection::transfer(std::vector<Packet>& received) {
  if (!is_authenticated()) return authenticate();
  const Status status = read(received);
  return status ? write() : status;
}

Status LinkConnection::authenticate() {
  if (phase_ == Phase::connecting) {
    if (Status connected = tls::connect_result(socket_.get()); !connected) return connected;
    phase_ = Phase::handshake;
  }
  const Result<short> awaited = session_->handshake();
  if (!awaited) return awaited.error();
  awaited_ = awaited.value();
  if (awaited_ == 0) phase_ = Phase::open;
  return ok_status();
}

Status LinkConnection::read(std::vector<Packet>& received) {
  for (int count = 0; count < kRecordsPerTransfer && allowance_.remains(); ++count) {
    const auto record = session_->read();
    if (!record) return record.error();
    if (record.value().empty()) break;
    auto added = reader_.add(record.value());
    if (!added) return added.error();
    std::vector<Packet> packets = std::move(added).value();
    allowance_.packets -= std::max<std::ptrdiff_t>(std::ssize(packets), 1);
    allowance_.bytes -= std::ssize(record.value());
    std::ranges::move(packets, std::back_inserter(received));
  }
  return ok_status();
}

// The socket stays open after the shutdown. Closing it with unread data would reset the
// connection, and the peer could lose the last frames.
Status LinkConnection::write() {
  for (int count = 0; count < kRecordsPerTransfer; ++count) {
    if (record_.empty()) record_ = writer_.take(tls::PskSession::kRecord);
    if (record_.empty()) break;
    if (Status sent = session_->write(record_); !sent) return sent;
    if (!record_.empty()) break;
  }
  if (!is_finishing_ || is_shut_down_ || !record_.empty() || !writer_.empty()) return ok_status();
  is_shut_down_ = true;
  if (::shutdown(socket_.get(), SHUT_WR) != 0) return system_error("shutdown", errno);
  return ok_status();
}

}  // namespace clusterd::satellites
