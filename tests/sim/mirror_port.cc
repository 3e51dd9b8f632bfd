#include "tests/sim/mirror_port.h"

#include <fmt/core.h>

#include <algorithm>
#include <deque>
#include <utility>

#include "tests/sim/mirrors.h"

namespace clusterd::sim {
namespace {

class SimMirrorPort final : public Mirrors, public std::enable_shared_from_this<SimMirrorPort> {
 public:
  SimMirrorPort(SimMirrors& mirrors, SimHost& host, std::function<void(Event)> post)
      : mirrors_(mirrors), prng_(mirrors.env.prng), host_(host), post_(std::move(post)) {}
  ~SimMirrorPort() override { mirrors_.listeners.erase(host_.id); }

  void report_existing() {
    for (const auto& [name, mirror] : mirrors_.all) {
      const DrbdEnd& end = mirror.drbd.ends.at(host_.id);
      check_stamps(name);
      if (end.fencing || end.permit) send({name, 0, read(name)});
    }
  }

  void watch(const WatchMirror& request) override {
    setups_[request.mirror] = request.setup;
    in_order([this, request] {
      mirrors_.at(request.mirror).drbd.ends.at(host_.id).permit = request.permit;
      watches_[request.mirror] = {request.serial, std::nullopt};
      mirrors_.listeners[host_.id] = [this] { report_changes(); };
      mirrors_.changed();
    });
  }

  void run(const RunMirrorAction& request) override {
    const bool is_alone = running_.insert(request.mirror).second;
    CLUSTERD_ASSERT(is_alone);
    const Duration longest(prng_.chance(mirrors_.faults.actions) ? 15000 : 80);
    after(between(prng_, Duration(5), longest), [this, request] { finish(request); });
  }

 private:
  struct Watch {
    std::uint64_t serial = 0;
    std::optional<MirrorFacts> posted;
  };

  void after(SimTime delay, std::function<void()> action) {
    mirrors_.env.sim.on_host(host_, delay, [self = weak_from_this(), call = std::move(action)] {
      if (!self.expired()) call();
    });
  }

  void in_order(std::function<void()> action) {
    ordered_.push_back(std::move(action));
    const Duration longest(prng_.chance(mirrors_.faults.actions) ? 2000 : 5);
    after(mirrors_.faults.delay + between(prng_, Duration(1), longest), [this] {
      const auto next = std::move(ordered_.front());
      ordered_.pop_front();
      next();
    });
  }

  void send(const MirrorObserved& event) {
    in_order([this, event] { post_(event); });
  }

  void report_changes() {
    for (auto& [name, watch] : watches_) {
      const MirrorFacts facts = read(name);
      if (watch.posted == facts) continue;
      watch.posted = facts;
      send({name, watch.serial, facts});
    }
  }

  void check_stamps(const std::string& name) {
    const auto& volume = mirrors_.at(name).drbd.ends.at(host_.id).volume;
    stamp_ages_.erase(name);
    if (!volume || !volume->stamped) return;
    stamp_ages_[name] =
        std::chrono::floor<Duration>(mirrors_.env.sim.queue.now() - *volume->stamped);
  }

  [[nodiscard]] MirrorFacts read(const std::string& name) const {
    const DrbdEnd& end = mirrors_.at(name).drbd.ends.at(host_.id);
    MirrorFacts facts;
    facts.volume = !end.volume            ? MirrorVolume::absent
                   : end.volume->failed   ? MirrorVolume::unknown
                   : end.volume->metadata ? MirrorVolume::present
                                          : MirrorVolume::no_metadata;
    if (facts.volume == MirrorVolume::present) facts.volume_id = end.metadata().id;
    facts.disk = end.disk;
    facts.peer_disk = end.peer_disk;
    facts.link = end.link;
    facts.primary = end.primary;
    facts.peer_primary = end.peer_primary;
    facts.suspended = end.is_suspended();
    facts.permit = end.permit;
    const auto setup = setups_.find(name);
    facts.configured = end.fencing && setup != setups_.end() && setup->second.peer.id == end.peer;
    const bool is_adopted = setup != setups_.end() && !setup->second.local.device.empty();
    if (end.has_disk() && !is_adopted && stamp_ages_.contains(name)) {
      facts.stamp_age = stamp_ages_.at(name);
    }
    facts.two_primaries = end.two_primaries;
    facts.split_brain = end.split_brain;
    facts.verified = end.verified;
    facts.size = end.size;
    const std::uint64_t block = end.size / kDrbdBlocks;
    if (end.volume && !end.volume->failed) facts.capacity = end.volume->capacity;
    facts.sector_size = mirrors_.faults.large_sectors.contains(host_.id) ? 4096 : 512;
    if (end.has_disk()) facts.out_of_sync = block * end.metadata().out_of_sync.count();
    if (end.link == MirrorLink::verifying) facts.unverified = block * end.unverified;
    if (facts.volume == MirrorVolume::unknown) facts.problem = "I/O error";
    facts.hung = end.has_disk() && end.volume->hung;
    // The count matters only while another disk hangs, and would otherwise add events to every run.
    const bool is_watched = std::ranges::any_of(mirrors_.at(name).drbd.ends, [](const auto& one) {
      return one.second.volume && one.second.volume->hung;
    });
    if (is_watched && end.has_disk() && !facts.hung) {
      facts.reads = static_cast<std::uint64_t>(1 + mirrors_.env.sim.queue.now() / Duration(10000));
    }
    if (facts.hung) facts.problem = "a read hangs";
    if (lacks_module(end)) facts.problem = "no module";
    return facts;
  }

  [[nodiscard]] bool lacks_module(const DrbdEnd& end) const {
    return !end.up && mirrors_.faults.hosts[host_.id] == MirrorHostFault::no_module;
  }

  void finish(const RunMirrorAction& request) {
    using enum MirrorAction;
    static constexpr MirrorAction kNeedPeer[] = {attach,
                                                 attach_for_rebuild,
                                                 promote,
                                                 force_promote,
                                                 allow_two_primaries,
                                                 forbid_two_primaries,
                                                 resize,
                                                 verify};
    const std::string& name = request.mirror;
    SimMirror& mirror = mirrors_.at(name);
    const bool is_silent = mirror.drbd.is_silent(mirror.drbd.ends.at(host_.id));
    if (!ordered_.empty() || (is_silent && std::ranges::count(kNeedPeer, request.action) != 0)) {
      return after(Duration(50), [this, request] { finish(request); });
    }
    const Status status = prng_.chance(mirrors_.faults.actions)
                              ? Error{"injected fault"}
                              : execute(mirror, setups_[name], request);
    MirrorObserved ended{name, 0, read(name), true};
    if (!status.ok()) ended.error = status.error().message;
    mirrors_.env.sim.trace.log([&] {
      return fmt::format("{}      {} {}: {}", name_of(host_.id), yaml_value(request.action), name,
                         ended.error.value_or("done"));
    });
    if (const auto watch = watches_.find(name); watch != watches_.end()) {
      ended.serial = watch->second.serial;
      watch->second.posted = ended.facts;
      if (request.action == remove && status.ok()) watches_.erase(watch);
    }
    running_.erase(name);
    send(ended);
    mirrors_.changed();
  }

  Status allocate(SimDrbd& drbd, DrbdEnd& end, const MirrorSetup& setup, MirrorAction action) {
    if (end.volume && end.volume->failed) return Error{"I/O error"};
    const bool extends = action == MirrorAction::extend;
    const bool zeroes = action == MirrorAction::create_zeroed;
    if (extends && !end.volume) return Error{"no volume"};
    if (zeroes && end.volume && !end.volume->metadata) return Error{"the volume may hold data"};
    if (!end.volume || (extends && end.volume->capacity < setup.size)) {
      if (!setup.local.device.empty()) return Error{"the device is not in the volume group"};
      if (mirrors_.faults.hosts[host_.id] == MirrorHostFault::group_full) return Error{"no space"};
      if (!end.volume) end.volume.emplace().content.fill(zeroes ? 0 : -1);
      end.volume->capacity = setup.size;
    }
    if (extends || end.volume->metadata) return ok_status();
    end.volume->metadata.emplace().id = VolumeId(++drbd.created);
    return ok_status();
  }

  Status take_down(SimMirror& mirror, DrbdEnd& end, MirrorAction action) {
    if (mirrors_.is_open(mirror, end.id)) return Error{"the device is open"};
    mirror.drbd.down(end);
    if (action == MirrorAction::remove) end.permit = end.split_brain = false;
    if (action != MirrorAction::wipe || !end.volume) return ok_status();
    if (end.volume->failed) return Error{"I/O error"};
    end.volume->metadata.reset();
    end.split_brain = false;
    return ok_status();
  }

  Status execute(SimMirror& mirror, const MirrorSetup& setup, const RunMirrorAction& request) {
    using enum MirrorAction;
    const MirrorAction action = request.action;
    SimDrbd& drbd = mirror.drbd;
    DrbdEnd& end = drbd.ends.at(host_.id);
    const Status is_down = Error{"the resource is down"};
    switch (action) {
      case create:
      case create_zeroed:
        if (!end.has_disk()) end.split_brain = false;
        [[fallthrough]];
      case extend:
        return allocate(drbd, end, setup, action);
      case configure:
        if (lacks_module(end)) return Error{"no module"};
        if (end.peer != setup.peer.id) drbd.disconnect(end, true);
        end.peer = setup.peer.id;
        end.up = end.fencing = true;
        break;
      case attach:
      case attach_for_rebuild:
        if (read(request.mirror).volume_id != request.volume_id) return Error{"another volume"};
        if (!end.has_disk()) check_stamps(request.mirror);
        return end.up ? drbd.attach(end, action == attach_for_rebuild) : is_down;
      case connect:
        return end.up ? drbd.connect(end, false) : is_down;
      case connect_discarding:
        if (end.primary && end.link == MirrorLink::standalone) drbd.detach(end);
        return end.up ? drbd.connect(end, !end.primary) : is_down;
      case disconnect:
        drbd.disconnect(end, true);
        break;
      case promote:
      case force_promote:
        if (!end.primary && end.peer_disk == MirrorDisk::unknown && !end.permit)
          return Error{"no permit"};
        return drbd.promote(end, action == force_promote);
      case demote:
        if (mirrors_.is_open(mirror, end.id)) return Error{"the device is open"};
        drbd.demote(end);
        break;
      case allow_two_primaries:
      case forbid_two_primaries:
        return drbd.allow_two_primaries(end, action == allow_two_primaries);
      case fail_io:
        drbd.detach(end);
        drbd.resume_io(end);
        break;
      case resize:
        return drbd.resize(end);
      case verify:
        return end.up ? drbd.verify(end) : is_down;
      case stop_verify:
        drbd.stop_verify(end);
        break;

      case wipe:
      case remove:
        return take_down(mirror, end, action);
    }
    return ok_status();
  }

  SimMirrors& mirrors_;
  Prng& prng_;
  SimHost& host_;
  std::function<void(Event)> post_;
  std::map<std::string, MirrorSetup> setups_;
  std::map<std::string, Duration> stamp_ages_;
  std::map<std::string, Watch> watches_;
  std::set<std::string> running_;
  std::deque<std::function<void()>> ordered_;  // requests to watch, and events
};

}  // namespace

std::shared_ptr<Mirrors> make_mirror_port(SimEnv& env, SimHost& host,
                                          std::function<void(Event)> post) {
  auto port = std::make_shared<SimMirrorPort>(*env.mirrors, host, std::move(post));
  port->report_existing();
  return port;
}

}  // namespace clusterd::sim
