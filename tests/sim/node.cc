#include "tests/sim/node.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "clusterd/engine/cluster/fencing/member_fence.h"
#include "clusterd/engine/vm/lifecycle/fence_exit.h"
#include "tests/sim/site.h"

namespace clusterd::sim {

using std::chrono::microseconds;
using std::chrono::milliseconds;

namespace {

// Turns the driver's "text [code]" into "code: text", as in the other trace lines.
std::string code_first(const std::string& line) {
  const std::size_t at = line.rfind(" [");
  if (at == std::string::npos) return line;
  return line.substr(at + 2, line.size() - at - 3) + ": " + line.substr(0, at);
}

}  // namespace

SimNode::SimNode(SimEnv& env, SimHost& host, SimNetwork& network, LinkProvider& links,
                 SimDevices& devices, DispatchObserver& observer, SimNodeOptions options,
                 Hooks hooks)
    : env_(env),
      host_(host),
      network_(network),
      links_(links),
      options_(options),
      hooks_(std::move(hooks)),
      store_(env, host, [this] { hooks_.syncs(*this); }),
      hypervisor_(env, host, options.size, observer),
      fencer_(env, host, devices, observer),
      prober_(env, host),
      watchdog_(env, host, options_.watchdog,
                {[this] { return clock_.monotonic(); },
                 [this] {
                   power_off();
                   power_on();
                 },
                 [this] { freeze(); }, [this] { thaw(); }}),
      renewer_(env, host,
               {[this] { return clock_.monotonic(); },
                [this](Instant until) { watchdog_.extend(until); }}),
      heartbeat_(env, host, renewer_, [this] { return clock_.monotonic(); }),
      resources_(env, host, observer),
      disks_(env, host, observer),
      backups_(env, host, hypervisor_, observer),
      control_(hooks_.replied),
      group_(network, host.id),
      recording_(host.id.value),
      clock_(env),
      timer_(env.queue, [this] { run(); }) {
  hypervisor_.on_guest_up([this](VmId vm) { prober_.changed(vm); });
}

// ---- the host ----------------------------------------------------------------------------------

void SimNode::power_on() {
  if (host_.powered) return;
  env_.world.power_on(host_, BootId{env_.uuid()});
  disks_.boot();
  env_.trace.log([&] { return name_of(id()) + "      powered on"; });
  env_.on_host(host_, options_.boot, [this] { network_.start(id()); });
  env_.on_host(host_, options_.boot + milliseconds(500), [this] { start_daemon(); });
}

void SimNode::power_off() {
  if (!host_.powered) return;
  env_.trace.log([&] { return name_of(id()) + "      power is cut"; });
  end_daemon(/*has_power=*/false);
  network_.stop(id());
  store_.power_cut();
  watchdog_.power_cut();
  heartbeat_.power_cut();
  resources_.power_cut();
  backups_.power_cut();
  disks_.power_cut();
  env_.world.power_off(host_);
}

void SimNode::freeze() {
  if (!host_.powered || host_.frozen) return;
  env_.trace.log([&] { return name_of(id()) + "      freezes"; });
  env_.freeze(host_);
  network_.freeze_changed(id());
}

void SimNode::thaw() {
  if (!host_.frozen) return;
  env_.trace.log([&] { return name_of(id()) + "      thaws"; });
  env_.thaw(host_);
  thawed_ = env_.queue.now();
  network_.freeze_changed(id());
  wake();
}

// ---- the daemon --------------------------------------------------------------------------------

DriverCallbacks SimNode::callbacks() {
  DriverCallbacks calls;
  calls.wake = [this] { wake(); };
  calls.log = [this](const std::string& line) {
    env_.trace.log([&] { return name_of(id()) + "      log: " + code_first(line); });
  };
  calls.rejected = [this](NodeId, std::string_view reason) {
    if (reason == "own" && !process_.flipped) hooks_.sent_invalid(*this);
  };
  calls.sending = [this](const ClusterState& state, const Message& message) {
    hooks_.sending(*this, state, message.body);
    if (is_satellite() && properties_of(message.body).authors != Authors::all_nodes) {
      hooks_.sent_invalid(*this);
    }
  };
  calls.renew_boot = [this] {
    host_.boot = BootId{env_.uuid()};
    return ok_status();
  };
  calls.exit = [this](int code, const std::string& reason) {
    env_.trace.log([&] {
      return fmt::format("{}      exit {}: {}", name_of(id()), code, code_first(reason));
    });
    hooks_.exited();
    if (code == 0 || code == kExitForFence) process_.supervised = false;
    if (code != kExitForFence) return;
    env_.on_host(host_, pause_for_fence(state().nodes.at(id())), [this] { start_daemon(); });
  };
  // A node with a slow disk is also slow to encode and decode snapshots.
  calls.background = [this](BackgroundJob job) {
    if (store_.delay() == SimTime(0)) return job()();
    env_.on_host(host_, std::min<SimTime>(store_.delay(), std::chrono::seconds(1)),
                 [this, process = process_.id, job = std::move(job)] {
                   if (!driver_ || process != process_.id) return;
                   job()();
                   wake();
                 });
  };
  calls.applied = [this](const ClusterState&) {
    if (!process_.flipped) hooks_.applied(*this);
  };
  return calls;
}

void SimNode::post(std::uint32_t process, Event event) {
  if (driver_ && process == process_.id) driver_->post(std::move(event));
}

void SimNode::start_daemon() {
  if (driver_ || !host_.powered || host_.frozen || !network_.is_up(id())) return;
  process_.supervised = true;
  process_.id = ++process_.last_id;
  process_.frozen = false;
  const auto sink = [this, process = process_.id](Event event) { post(process, std::move(event)); };
  store_.connect(sink);
  fencer_.connect(sink);
  prober_.connect(sink);
  auto loaded = startable_ ? load(store_, hypervisor_, clock_.wall(), installed_)
                           : Error{"the settings are invalid"};
  if (!loaded.ok()) {
    process_.id = 0;
    env_.trace.log([&] { return name_of(id()) + "      exit 1: " + loaded.error().message; });
    hooks_.exited();
    restart_later();
    return;
  }
  const NodeIdentity identity{id(),       host_.machine,
                              host_.boot, Incarnation(env_.prng.next() | 1U),
                              installed_, is_satellite() ? NodeKind::satellite : NodeKind::voter};
  env_.trace.log([&] {
    static constexpr const char* kNames[] = {"blank", "intact", "lost", "unwritable"};
    const auto& start = loaded.value().start;
    return fmt::format("{}      daemon starts, state {} at {}.{}", name_of(id()),
                       kNames[static_cast<int>(start.condition)], start.state.position.epoch.value,
                       start.state.position.index.value);
  });
  if (options_.record) recorder_ = std::make_unique<Recorder>(recording_, CLUSTERD_VERSION);
  DriverPorts ports{group_,
                    store_,
                    hypervisor_,
                    fencer_,
                    control_,
                    prober_,
                    recorder_.get(),
                    watchdog_.connect(sink),
                    heartbeat_.connect(sink),
                    resources_.connect(sink)};
  ports.disks = disks_.connect(sink);
  if (options_.measures_load) {
    process_.load = std::make_unique<SimLoadSampler>(env_, host_, options_.size.total.vcpus, sink);
  }
  ports.load = process_.load.get();
  ports.backups = backups_.connect(sink);
  ports.checker = checker_.connect(sink);
  process_.mirrors = make_mirror_port(env_, host_, sink);
  ports.mirrors = process_.mirrors.get();
  ports.volumes = volumes_.connect(sink);
  process_.censuses = std::make_unique<SimCensuses>(env_, host_, sink);
  ports.censuses = process_.censuses.get();
  ports.links = &links_.port(id());
  if (env_.site != nullptr) env_.site->connect(id(), sink, ports);
  driver_ = std::make_unique<Driver>(identity, std::move(loaded).value(), ports, callbacks(),
                                     clock_.monotonic());
  hypervisor_.connect(sink);
  if (options_.startup > SimTime(0)) {
    process_.ready = env_.queue.now() + env_.between(SimTime(0), options_.startup);
  }
  links_.attach(id(), *driver_, sink, [this] { wake(); });
  if (!is_satellite()) network_.attach(id(), process_.id, *driver_, [this] { wake(); });
  // The real sources need some time for their first reading.
  if (!faults_.empty()) {
    env_.on_host(host_, std::chrono::seconds(3), [this, sink] {
      for (const auto& [kind, event] : faults_) sink(event);
    });
  }
  wake();
}

void SimNode::set_fault(const ConditionKey& key, bool present) {
  FaultsObserved& event = faults_[key.kind];
  event.kind = key.kind;
  event.faults.erase(key.subject);
  if (present) event.faults[key.subject] = "it has failed";
  post(process_.id, event);
}

void SimNode::end_daemon(bool has_power) {
  if (!driver_) return;
  driver_.reset();
  process_.id = 0;
  process_.frozen = false;
  process_.flipped = false;
  hypervisor_.disconnect();
  fencer_.disconnect();
  prober_.disconnect();
  watchdog_.disconnect();
  heartbeat_.disconnect();
  checker_.disconnect();
  disks_.disconnect();
  process_.load.reset();
  process_.mirrors.reset();
  process_.clock.reset();
  backups_.disconnect();
  volumes_.disconnect();
  if (env_.site != nullptr) env_.site->disconnect(id());
  store_.connect([](const Event&) {});
  network_.detach(id());
  links_.detach(id(), has_power);
  timer_.cancel();
}

void SimNode::restart_later() {
  env_.on_host(host_, options_.restart, [this] {
    if (process_.supervised) start_daemon();
  });
}

void SimNode::kill_daemon(bool stay_down) {
  env_.trace.log([&] { return name_of(id()) + "      daemon is killed"; });
  end_daemon();
  process_.supervised = !stay_down;
  if (!stay_down) restart_later();
}

void SimNode::stop_daemon() {
  if (driver_) driver_->post(StopRequested{});
}

void SimNode::freeze_daemon() {
  process_.frozen = driver_ != nullptr;
}

void SimNode::stop_corosync() {
  if (driver_) {
    driver_->on_lost("the connection was closed");
    wake();
  }
  network_.stop(id());
}

void SimNode::thaw_daemon() {
  if (!process_.frozen) return;
  process_.frozen = false;
  thawed_ = env_.queue.now();
  wake();
}

// The cast stands for a memory error in the controller's state.
void SimNode::flip_bit() {
  if (!driver_ || state().vms.empty()) return;
  auto& replica = const_cast<ClusterState&>(state());
  replica.vms.edit_all().begin()->second.failures.reason = NoticeType<0>{{"corrupted"}}();
  process_.flipped = true;
}

void SimNode::request(ClientId client, ControlRequest what) {
  if (!driver_) {
    hooks_.replied(client, ControlReply{ReplyCode::unavailable});
    return;
  }
  driver_->post(ClientRequest{client, std::move(what), "uid 0"});
}

// ---- time --------------------------------------------------------------------------------------

void SimNode::set_clock_speed(std::int64_t thousandths) {
  clock_.set_speed(thousandths);
  wake();
}

void SimNode::wake() {
  timer_.fire_by(std::max(process_.ready,
                          env_.queue.now() + env_.between(microseconds(20), microseconds(300))));
}

void SimNode::run() {
  // Events for a frozen daemon wait in the driver's queue, as they would in a socket.
  if (!responsive()) return;
  const Instant now = clock_.monotonic();
  if (const WallClockRead read{clock_.wall(), now};
      options_.reports_wall_clock && read.differs_from(process_.clock)) {
    process_.clock = read;
    driver_->post(read);
  }
  driver_->run_pending(now);
  if (driver_->exited()) {
    end_daemon();
    if (process_.supervised) restart_later();
    return;
  }
  const Duration wait = std::max(driver_->next_deadline() - now, Duration(1));
  timer_.fire_by(env_.queue.now() + SimTime(wait));
}

}  // namespace clusterd::sim
