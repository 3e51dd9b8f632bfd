#include "resource-agents/probes/guest_prober.h"

#include <thread>

#include "resource-agents/probes/probe_scheduler.h"

namespace clusterd::probes {

struct GuestProber::Shared {
  Shared(const GuestProberOptions& options, libvirt::GuestAgent& agent, Sink<ProberEvent>& sink)
      : gate(sink),
        reactor(options.late_after),
        resolver(options.read_links, options.resolve_interval),
        checks(options, reactor, agent, gate, resolver) {}

  ResultGate gate;
  Reactor reactor;
  HostResolver resolver;
  ProbeScheduler checks;
  std::thread thread;
};

GuestProber::GuestProber(GuestProberOptions options, libvirt::GuestAgent& agent,
                         Sink<ProberEvent>& sink)
    : shared_(std::make_unique<Shared>(options, agent, sink)) {
  shared_->thread = std::thread([shared = shared_.get()] { shared->reactor.run(); });
}

GuestProber::~GuestProber() {
  shared_->gate.end_all();
  shared_->reactor.inbox()->close();
  shared_->thread.join();
}

void GuestProber::watch(const WatchGuest& request) {
  const auto serial = shared_->gate.begin(request.vm);
  shared_->reactor.inbox()->post(
      [checks = &shared_->checks, request, serial] { checks->watch(request, serial); });
}

void GuestProber::track_addresses(const TrackGuestAddresses& request) {
  shared_->reactor.inbox()->post(
      [checks = &shared_->checks, request] { checks->track_addresses(request); });
}

void GuestProber::unwatch(const UnwatchGuest& request) {
  shared_->gate.end(request.vm);
  shared_->reactor.inbox()->post(
      [checks = &shared_->checks, vm = request.vm] { checks->unwatch(vm); });
}

void GuestProber::repair(const RepairGuest& request) {
  shared_->reactor.inbox()->post([checks = &shared_->checks, request] { checks->repair(request); });
}

void GuestProber::run(const RunInGuest& request) {
  shared_->reactor.inbox()->post([checks = &shared_->checks, request] { checks->run(request); });
}

void GuestProber::exclude(const ExcludeFromProbes& hosts) {
  shared_->resolver.set(hosts);
}

}  // namespace clusterd::probes
