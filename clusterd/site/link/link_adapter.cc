#include "clusterd/site/link/link_adapter.h"

#include <mutex>
#include <utility>

#include "clusterd/codec/site_message.h"
#include "clusterd/notices/pairing.h"
#include "clusterd/notices/render.h"
#include "clusterd/os/wall_clock.h"
#include "clusterd/site/pairing/certificates.h"

namespace clusterd::site {

// What the worker replaces after a change of the configuration, because stopping it takes time.
struct LinkAdapter::Running {
  std::mutex mutex;
  bool closed = false;  // the adapter is destroyed; only the main loop writes this
  std::optional<ReceiverService> receiver;
};

LinkAdapter::LinkAdapter(Loop& loop, LinkOptions options, Sink<SiteLinkEvent>& events)
    : loop_(loop),
      options_(std::move(options)),
      events_(events),
      running_(std::make_shared<Running>()),
      worker_(loop) {}

LinkAdapter::~LinkAdapter() {
  for (const auto& [site, link] : links_) link->stop();
  const std::lock_guard lock(running_->mutex);
  running_->closed = true;
  running_->receiver.reset();
  gate_->close();
}

void LinkAdapter::configure(const ConfigureSiteLink& request) {
  if (std::exchange(configuration_, request) == request) return;
  // A stopped link posts no further event, wherever it is destroyed.
  for (const auto& [site, link] : links_) link->stop();
  Links stopped = std::exchange(links_, {});
  std::erase_if(published_, [&](const auto& one) { return !request.peers.contains(one.first); });
  ReceiverSetup setup{request.name, {}};
  for (const auto& [site, peer] : request.peers) {
    const std::string& message = published_.try_emplace(site, encode(SiteMessage{})).first->second;
    links_[site] = std::make_shared<PeerLink>(site, peer, message, options_.receiver.keys, events_);
    setup.peers.emplace(site, peer.credentials);
  }
  const auto replace = [running = running_, options = receiver_options(), setup, gate = gate_] {
    const std::lock_guard lock(running->mutex);
    running->receiver.reset();
    if (running->closed) return;
    if (setup.peers.empty()) return options.on_problem(std::nullopt);
    running->receiver.emplace(options, setup, gate);
  };
  worker_.submit([replace] {
    replace();
    return [] {};
  });
  // Destroying a link waits for its thread.
  worker_.submit([retired = std::make_shared<Links>(std::move(stopped))] {
    retired->clear();
    return [] {};
  });
}

ReceiverOptions LinkAdapter::receiver_options() {
  // The threads of the channels may outlive the adapter, so they do not own the links.
  const std::map<std::string, std::weak_ptr<PeerLink>> links(links_.begin(), links_.end());
  ReceiverOptions options = options_.receiver;
  options.on_link = [links](const std::string& peer, std::string_view body) {
    const auto link = links.at(peer).lock();
    return link ? link->answer(body) : encode(SiteMessage{});
  };
  options.on_data = [this, links](const std::string& peer, std::string_view body) {
    if (const auto link = links.at(peer).lock()) link->note_contact();
    return options_.receiver.on_data(peer, body);
  };
  options.on_problem = [this, alive = std::weak_ptr(running_)](std::optional<Error> cause) {
    loop_.post([this, alive, cause] {
      if (const auto running = alive.lock(); running && !running->closed) set_problem(cause);
    });
  };
  return options;
}

void LinkAdapter::set_problem(const std::optional<Error>& cause) {
  std::optional<Notice> problem;
  if (cause) problem = notice::site_listen_failed(cause->message);
  if (std::exchange(problem_, problem) == problem) return;
  options_.on_change(problem ? render(*problem) : "site_listen: the problem has ended");
}

void LinkAdapter::publish(const PublishSiteView& request) {
  const std::string& message = published_[request.site] =
      encode(SiteMessage{request.view, request.offers});
  if (const auto link = links_.find(request.site); link != links_.end()) {
    link->second->publish(message);
  }
}

void LinkAdapter::seal(SiteCredentials plain, std::string own_name,
                       std::function<void(Result<SiteCredentials>)> done) {
  worker_.submit([plain, own_name, done, keys = options_.receiver.keys]() -> Worker::Completion {
    const auto expires = verify_credentials(plain, own_name);
    if (!expires) return [done, error = expires.error()] { done(error); };
    SiteCertificate verified = plain.own;
    verified.expires = expires.value();
    const auto sealed = seal_certificate(keys, verified);
    if (!sealed) return [done, error = sealed.error()] { done(error); };
    return [done, credentials = SiteCredentials{sealed.value()}] { done(credentials); };
  });
}

void LinkAdapter::create_certificate(const CreateSiteCertificate& request) {
  const std::string& pairing = configuration_.peers.at(request.site).credentials.pairing;
  worker_.submit([this, request, pairing, name = configuration_.name,
                  keys = options_.receiver.keys]() -> Worker::Completion {
    const ClusterTime now = wall_now();
    const auto plain = renew_certificate(pairing, name, now + -kSiteClockTolerance,
                                         now + kSiteCertificateLifetime);
    const auto sealed = plain ? seal_certificate(keys, plain.value()) : plain;
    SiteCertificateCreated event{request.site, digest_of(pairing)};
    if (sealed) event.next = sealed.value();
    if (!sealed) event.error = sealed.error().message;
    return [this, event] { events_.post(event); };
  });
}

}  // namespace clusterd::site
