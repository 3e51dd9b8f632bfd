#include "tests/sim/site_link.h"

#include <utility>

#include "clusterd/model/config/standby_policy.h"
#include "tests/sim/cluster.h"
#include "tests/sim/devices.h"

namespace clusterd::sim {
namespace {

constexpr SimTime kReplyTimeout = std::chrono::seconds(2);
constexpr SimTime kRoundRetry = std::chrono::seconds(1);

// Takes the place of domain/standby.h. Simulated VMs have no host paths or bridges to map.
StandbyPlan simulated_standby(const SimSite& site, const PlanOffer& offer) {
  StandbyPlan standby{offer.name, offer.digest, offer.replaces, offer.declarations};
  RecoveryPlan& plan = standby.declarations.recovery_plans.at(offer.name);
  plan.site = site.peer().name();
  plan.received = true;
  std::set<std::string> omitted;
  for (auto& [name, vm] : standby.declarations.vms.edit_all()) {
    vm.policy = standby_policy(vm.policy, plan, omitted);
    if (!offer.changes.contains(name)) continue;
    const RunningDevices devices =
        devices_of(offer.declarations.domain_xml.at(vm.domain.xml).text(), offer.changes.at(name));
    standby.declarations.domain_xml.erase(vm.domain.xml);
    const std::string xml = declare_devices(vm.domain, name, devices);
    standby.declarations.domain_xml[vm.domain.xml] = xml;
  }
  return standby;
}

}  // namespace

bool trust_each_other(const SiteCredentials& one, const SiteCredentials& other) {
  const auto trusts = [](const SiteCredentials& own, const SiteCertificate& peer) {
    return peer.authority == own.peer_authority || peer.authority == own.next_peer_authority;
  };
  return trusts(one, other.own) && trusts(other, one.own);
}

SiteLink* SimSiteLink::connect(Post post) {
  post_ = std::move(post);
  published_ = std::make_shared<PublishSiteView>();
  return this;
}

void SimSiteLink::disconnect() {
  paired_ = false;
  ++step_;
}

void SimSiteLink::configure(const ConfigureSiteLink& request) {
  paired_ = request.peers.contains(site_.peer().name());
  if (paired_) credentials_ = request.peers.at(site_.peer().name()).credentials;
  next(SimTime(0), &SimSiteLink::begin_round);
}

void SimSiteLink::publish(const PublishSiteView& request) {
  published_ = std::make_shared<PublishSiteView>(request);
  next(SimTime(0), &SimSiteLink::begin_round);
}

void SimSiteLink::create_certificate(const CreateSiteCertificate& request) {
  SiteCertificate next = credentials_.own;
  next.authority += " renewed at " + site_.name();
  next.expires = next.expires + kSiteCertificateLifetime;
  post_(SiteCertificateCreated{request.site, digest_of(credentials_.pairing), next});
}

void SimSiteLink::next(SimTime delay, void (SimSiteLink::*step)()) {
  env_.on_host(host_, delay, [this, step, number = ++step_] {
    if (number == step_ && paired_) (this->*step)();
  });
}

void SimSiteLink::begin_round() {
  tried_ = 0;
  replied_ = false;
  send_request();
}

void SimSiteLink::send_request() {
  next(kReplyTimeout, &SimSiteLink::try_next_address);
  const NodeId to(address_ + 1);
  site_.transmit(to, [&other = site_.peer().link(to), from = host_.id, request = step_,
                      message = published_] { other.receive_request(from, request, message); });
}

void SimSiteLink::try_next_address() {
  const std::uint32_t addresses = site_.peer().cluster().options().nodes;
  address_ = (address_ + 1) % addresses;
  if (++tried_ < addresses) return send_request();
  if (!replied_) post_(SiteUnreachable{site_.peer().name(), "no address replies"});
  next(kRoundRetry, &SimSiteLink::begin_round);
}

void SimSiteLink::receive_request(NodeId from, std::uint64_t request, const Sent& message) {
  if (!paired_ || !trust_each_other(credentials_, site_.peer().link(from).credentials_)) return;
  report(*message);
  site_.transmit_reply(from, [&other = site_.peer().link(from), request, reply = published_] {
    other.receive_reply(request, reply);
  });
}

// TLS would discard the reply to an earlier request, but the protocol must not depend on that.
void SimSiteLink::receive_reply(std::uint64_t request, const Sent& message) {
  if (!paired_) return;
  report(*message);
  if (request != step_) return;
  replied_ = true;
  if (!message->view) return try_next_address();
  next(kSiteExchangeInterval, &SimSiteLink::begin_round);
}

void SimSiteLink::report(const PublishSiteView& message) {
  post_(SiteContacted{site_.peer().name(), message.view});
  if (!message.view) return;
  OffersReceived received{site_.peer().name(), message.offers.statuses};
  if (message.offers.offer) received.offer = simulated_standby(site_, *message.offers.offer);
  post_(std::move(received));
}

}  // namespace clusterd::sim
