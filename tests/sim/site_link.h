// Simulates the SiteLink port of one host. The addresses of a site are its nodes.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>

#include "clusterd/ports/site_link.h"
#include "tests/sim/site.h"

namespace clusterd::sim {

// Returns whether a TLS handshake between sites with these credentials succeeds.
[[nodiscard]] bool trust_each_other(const SiteCredentials& one, const SiteCredentials& other);

class SimSiteLink final : public SiteLink {
 public:
  using Post = std::function<void(Event)>;

  SimSiteLink(SimSite& site, SimEnv& env, SimHost& host) : site_(site), env_(env), host_(host) {}

  // Returns the port for a daemon that is starting.
  [[nodiscard]] SiteLink* connect(Post post);
  void disconnect();

  void configure(const ConfigureSiteLink& request) override;
  void publish(const PublishSiteView& request) override;
  void create_certificate(const CreateSiteCertificate& request) override;

 private:
  using Sent = std::shared_ptr<const PublishSiteView>;

  // Replaces the pending step of the exchange.
  void next(SimTime delay, void (SimSiteLink::*step)());
  void begin_round();
  void send_request();
  void try_next_address();
  void receive_request(NodeId from, std::uint64_t request, const Sent& message);
  void receive_reply(std::uint64_t request, const Sent& message);
  void report(const PublishSiteView& message);

  SimSite& site_;
  SimEnv& env_;
  SimHost& host_;
  Post post_;
  bool paired_ = false;
  SiteCredentials credentials_;
  Sent published_;
  std::uint64_t step_ = 0;     // identifies the pending step, and the request that it waits for
  std::uint32_t address_ = 0;  // the node that is asked next, minus one
  std::uint32_t tried_ = 0;    // addresses in this round
  bool replied_ = false;       // in this round
};

}  // namespace clusterd::sim
