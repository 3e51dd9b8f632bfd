// LinkConnection: the TCP connection of one link, with its TLS session and its queue. No call
// blocks. It is not thread-safe.
#pragma once

#include <poll.h>
#include <sys/socket.h>

#include <memory>
#include <span>
#include <string>
#include <vector>

#include "clusterd/adapters/satellites/packets.h"
#include "clusterd/adapters/tls/psk_session.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::satellites {

// Returns Corosync's keys with the identities by which a link names them.
[[nodiscard]] std::vector<tls::SharedKey> link_keys(std::span<const std::string> secrets);

class LinkConnection {
 public:
  // Starts a satellite's connection. Fails if that is impossible even before the first packet.
  [[nodiscard]] static Result<LinkConnection> connect(const sockaddr_storage& from,
                                                      const sockaddr_storage& to,
                                                      std::vector<tls::SharedKey> keys);
  // Takes a non-blocking socket that a voter has accepted. Fails without a key.
  [[nodiscard]] static Result<LinkConnection> accept(Descriptor socket,
                                                     std::vector<tls::SharedKey> keys);

  // Queues a packet. It is sent only after the peer has authenticated.
  void send(PacketType type, LinkFrame body) { writer_.add(type, std::move(body)); }
  // Ends the outgoing stream after the queued packets.
  void finish() { is_finishing_ = true; }
  // Renews the amount that transfer() may read. The rest waits in the kernel, and slows the peer.
  void renew_allowance() { allowance_ = full_allowance_; }

  // Returns the event after which transfer() is due. Its descriptor is -1 if there is none.
  [[nodiscard]] pollfd event() const;
  // Does a bounded amount of work, and appends the packets that have arrived. Fails if the
  // connection has ended, or if the peer cannot authenticate or sends an invalid packet.
  [[nodiscard]] Status transfer(std::vector<Packet>& received);

  [[nodiscard]] bool is_authenticated() const { return phase_ == Phase::open; }
  // Precondition: is_authenticated().
  [[nodiscard]] bool uses_one_of(std::span<const tls::SharedKey> keys) const;

 private:
  enum class Phase { connecting, handshake, open };
  struct Allowance {
    std::ptrdiff_t packets = 0;
    std::ptrdiff_t bytes = 0;

    [[nodiscard]] bool remains() const { return packets > 0 && bytes > 0; }
  };

  LinkConnection(Descriptor socket, std::unique_ptr<tls::PskSession> session, Phase phase,
                 std::size_t max_frame, Allowance allowance);
  [[nodiscard]] Status authenticate();
  [[nodiscard]] Status read(std::vector<Packet>& received);
  [[nodiscard]] Status write();

  Descriptor socket_;
  std::unique_ptr<tls::PskSession> session_;
  Phase phase_;
  short awaited_;  // before the phase `open`
  PacketReader reader_;
  PacketWriter writer_;
  std::string record_;  // is being sent
  Allowance full_allowance_;
  Allowance allowance_;
  bool is_finishing_ = false;
  bool is_shut_down_ = false;
};

}  // namespace clusterd::satellites
