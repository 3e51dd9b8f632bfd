#include "clusterd/daemon/monitors/network_watch.h"

#include <sys/socket.h>

#include <algorithm>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/text.h"
#include "clusterd/base/time.h"
#include "clusterd/domain/address_rules.h"
#include "clusterd/domain/network_filters.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/cluster/node_name.h"
#include "clusterd/model/config/libvirt_uri.h"
#include "clusterd/model/config/network_queries.h"
#include "clusterd/model/vm/readiness.h"
#include "fencing/watchdog/boottime.h"
#include "resource-agents/networks/defined_filters.h"
#include "resource-agents/networks/flushed_rules.h"
#include "resource-agents/networks/host_links.h"
#include "resource-agents/networks/link_plan.h"
#include "resource-agents/readiness/host_checks.h"

namespace clusterd::node_daemon {
namespace {

struct LinksSetUp {
  std::map<std::string, ResourceResult> results{};  // by bridge, for each wanted network
  std::string failures{};
  bool has_devices = false;  // of clusterd, before the round
};

// The state of the uplink decides, because that of a new bridge lags by up to a second.
ResourceResult check_network_uplink(const NetworkDevices& network) {
  const ResourceResult found =
      readiness::check_interface({NeedKind::host_interface, network.uplink});
  if (found.cause == CheckCause::none) return {.uplink = true};
  return found.cause == CheckCause::no_uplink
             ? found
             : ResourceResult{CheckCause::undetermined, "cannot examine " + network.uplink};
}

LinksSetUp set_up_links(const std::vector<NetworkDevices>& wanted) {
  LinksSetUp round;
  const auto links = networks::read_links();
  if (!links) {
    round.failures = links.error().message;
    for (const NetworkDevices& network : wanted) {
      round.results[network.bridge] = {CheckCause::undetermined, round.failures};
    }
    return round;
  }
  round.has_devices =
      std::ranges::any_of(links.value(), [](const auto& link) { return link.second.is_owned; });
  const networks::LinkPlan plan = networks::plan_links(links.value(), wanted);
  for (const std::string& name : plan.removals) {
    const Status removed = networks::remove_link(name);
    if (!removed) add_to_list(round.failures, removed.error().message, "; ");
  }
  for (const NetworkDevices& network : wanted) {
    networks::NetworkSteps planned = plan.networks.at(network.bridge);
    for (const networks::LinkStep step : planned.steps) {
      const Status taken = networks::take_step(step, network);
      if (taken) continue;
      planned.problem = taken.error().message;
      add_to_list(round.failures, taken.error().message, "; ");
      break;
    }
    round.results[network.bridge] = planned.problem
                                        ? ResourceResult{CheckCause::no_uplink, *planned.problem}
                                        : check_network_uplink(network);
  }
  return round;
}

}  // namespace

struct NetworkWatch::FilterMemory {
  std::shared_ptr<const Configuration> config{};  // from which the next two are derived
  std::vector<domain::NetworkFilter> wanted{};
  std::string rules{};
  std::string loaded_rules{};
  bool is_flushed = false;  // the rules were flushed, and libvirt must still be reloaded

  // The table is also missing after a boot, but then no port has a filter.
  Status detect_flush() {
    const auto has_table = networks::has_address_table();
    if (!has_table) return has_table.error();
    if (!has_table.value()) {
      loaded_rules.clear();
      is_flushed = true;
    }
    return ok_status();
  }

  // Call this after set_up(), so that a flush that interrupts libvirt removes the table again.
  Status restore_ports(const std::string& uri) {
    if (!is_flushed) return ok_status();
    const Status reloaded = networks::reload_port_filters(uri);
    if (!reloaded) return reloaded.error().in("cannot restore the filters of the guests");
    is_flushed = false;
    return ok_status();
  }

  networks::DefinedFilters set_up(const std::string& uri,
                                  const std::shared_ptr<const Configuration>& next) {
    if (std::exchange(config, next) != next) {
      const Configuration& source = next ? *next : Configuration();
      wanted = domain::network_filters(source);
      rules = domain::address_rules(source);
    }
    if (rules != loaded_rules) {
      if (const Status loaded = networks::load_address_rules(rules); !loaded) {
        return {.failure = ResourceResult{CheckCause::insufficient, loaded.error().message}};
      }
      loaded_rules = rules;
    }
    return wanted.empty() ? networks::DefinedFilters() : networks::define_filters(uri, wanted);
  }
};

NetworkWatch::Rounds::Rounds(Loop& loop, std::function<void(Worker&)> begin)
    : loop_(loop), begin_(std::move(begin)) {}

void NetworkWatch::Rounds::request() {
  static constexpr Duration kBurst{50};  // requests and events come in bursts
  if (!std::exchange(is_requested_, true) && !is_running_) begin_after(kBurst);
}

void NetworkWatch::Rounds::end(Outcome outcome) {
  static constexpr Duration kFirstRetry{500};
  static constexpr Duration kLongestRetry{8000};
  is_running_ = false;
  if (outcome == Outcome::failed) {
    // A failed step may cause an event itself, so events must not shorten the pause.
    is_requested_ = true;
    retry_ = std::clamp(2 * retry_, kFirstRetry, kLongestRetry);
    return begin_after(retry_);
  }
  retry_ = Duration(0);
  if (std::exchange(is_requested_, false)) {
    request();
  } else if (outcome == Outcome::done) {
    begin_after(kResourceCheckInterval);
  }
}

void NetworkWatch::Rounds::begin_after(Duration delay) {
  loop_.cancel_timer(timer_);
  timer_ = loop_.add_timer(delay, [this] {
    is_requested_ = false;
    is_running_ = true;
    begin_(worker_);
  });
}

NetworkWatch::NetworkWatch(Loop& loop, ResourceChecker& others, Sink<ResourceCheckerEvent>& sink,
                           std::string libvirt_uri, std::function<void(const std::string&)> warn)
    : loop_(loop),
      others_(others),
      sink_(sink),
      libvirt_uri_(std::move(libvirt_uri)),
      warn_(std::move(warn)),
      filter_memory_(std::make_shared<FilterMemory>()) {}

NetworkWatch::~NetworkWatch() {
  if (link_events_) loop_.remove_fd(link_events_.get());
  if (rule_events_) loop_.remove_fd(rule_events_.get());
}

void NetworkWatch::update(const ClusterState& state, NodeId self) {
  const Configuration& config = state.config;
  // A node without a state does not know yet which networks are declared.
  if (config.version.value == 0 || libvirt_uri_ == kNoLibvirt) return;
  const bool is_same = version_ == config.version.value;
  if (is_same && (config.networks.empty() || node_ == node_name(state, self))) return;
  const bool is_first = std::exchange(version_, config.version.value) == 0;
  node_ = node_name(state, self);
  std::vector<NetworkDevices> wanted;
  if (!is_quorum_node(state, self)) wanted = network_devices(config, node_);
  // The first rounds find what is left of networks that were removed while the daemon was down.
  if (wanted.empty() && wanted_.empty() && !is_first) return;
  config_ = wanted.empty() ? nullptr : std::make_shared<const Configuration>(config);
  wanted_ = std::move(wanted);
  std::set<std::string> bridges;
  for (const NetworkDevices& network : wanted_) bridges.insert(network.bridge);
  const CheckResources handover = needs_.follow(std::move(bridges), watchdog::boottime());
  if (!handover.check.empty() || !handover.forget.empty()) others_.check(handover);
  links_.request();
  filters_.request();
  watch_requests();
}

void NetworkWatch::check(const CheckResources& request) {
  const std::set<Need> taken = needs_.take(request, watchdog::boottime());
  if (taken.empty()) return others_.check(request);
  CheckResources rest = request;
  for (const Need& need : taken) {
    rest.check.erase(need);
    (need.kind == NeedKind::bridge ? links_ : filters_).request();
  }
  others_.check(rest);
  watch_requests();
}

void NetworkWatch::begin_links(Worker& worker) {
  if (!wanted_.empty()) watch_links(true);
  needs_.begin_round(NeedKind::bridge);
  worker.submit([this, wanted = wanted_] {
    return [this, round = set_up_links(wanted)] {
      post(needs_.end_round(NeedKind::bridge,
                            [&](const std::string& bridge) { return round.results.at(bridge); }));
      faults_.clear();
      for (const auto& [bridge, result] : round.results) {
        if (result.cause == CheckCause::no_uplink) faults_[bridge] = result.detail;
      }
      warn_once(link_warning_, round.failures);
      const bool is_used = round.has_devices || !wanted_.empty();
      watch_links(is_used);
      if (!round.failures.empty()) return links_.end(Rounds::Outcome::failed);
      links_.end(is_used ? Rounds::Outcome::done : Rounds::Outcome::unused);
    };
  });
}

void NetworkWatch::begin_filters(Worker& worker) {
  watch_rules(config_ != nullptr);
  needs_.begin_round(NeedKind::nwfilter);
  worker.submit([this, uri = libvirt_uri_, config = config_, memory = filter_memory_] {
    // A failure to restore does not concern new guests, so the readiness checks ignore it.
    Status restored = config ? memory->detect_flush() : ok_status();
    networks::DefinedFilters defined = memory->set_up(uri, config);
    if (restored && !defined.failure) restored = memory->restore_ports(uri);
    return [this, round = std::move(defined), restored = std::move(restored)] {
      post(needs_.end_round(NeedKind::nwfilter,
                            [&](const std::string& name) { return round.check(name); }));
      std::string warning = restored ? std::string() : restored.error().message;
      if (round.failure) warning = round.failure->detail;
      warn_once(filter_warning_, warning);
      if ((round.failure || !restored) && config_) return filters_.end(Rounds::Outcome::failed);
      const bool is_used = config_ || round.failure;
      filters_.end(is_used ? Rounds::Outcome::done : Rounds::Outcome::unused);
    };
  });
}

void NetworkWatch::watch_links(bool is_needed) {
  watch_events(link_events_, is_needed, networks::subscribe_to_links, [this] {
    // Only the event itself matters, also if it reports that others were lost.
    char first = 0;
    ::recv(link_events_.get(), &first, sizeof first, 0);
    links_.request();
  });
}

void NetworkWatch::watch_rules(bool is_needed) {
  watch_events(rule_events_, is_needed, networks::subscribe_to_rules, [this] {
    if (networks::read_table_deletion(rule_events_)) filters_.request();
  });
}

// Without the events, a change is found by the next periodic round.
void NetworkWatch::watch_events(Descriptor& events, bool is_needed,
                                Result<Descriptor> (*subscribe)(), std::function<void()> read) {
  if (is_needed == static_cast<bool>(events)) return;
  if (!is_needed) {
    loop_.remove_fd(events.get());
    return events.reset();
  }
  auto socket = subscribe();
  if (!socket) return warn_once(event_warning_, socket.error().message);
  const Status watched =
      loop_.add_fd(socket.value().get(), [read = std::move(read)](FdEvent) { read(); });
  if (!watched) return warn_once(event_warning_, watched.error().message);
  events = std::move(socket).value();
}

void NetworkWatch::watch_requests() {
  static constexpr Duration kInterval{250};
  if (expiry_ != Loop::kNoTimer || !needs_.has_requests()) return;
  expiry_ = loop_.add_timer(kInterval, [this] {
    expiry_ = Loop::kNoTimer;
    post(needs_.expire(watchdog::boottime()));
    watch_requests();
  });
}

void NetworkWatch::post(ResourcesChecked event) {
  if (!event.results.empty()) sink_.post(std::move(event));
}

void NetworkWatch::warn_once(std::string& last, const std::string& line) {
  if (std::exchange(last, line) != line && !line.empty()) warn_("Named networks: " + line);
}

}  // namespace clusterd::node_daemon
