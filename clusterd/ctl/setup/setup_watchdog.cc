#include "clusterd/ctl/setup/setup_watchdog.h"

#include <algorithm>
#include <map>

#include "clusterd/notices/render.h"
#include "clusterd/notices/setup.h"

namespace clusterd::ctl::setup {
namespace {

Notice why_no_watchdog(const Target& host) {
  const std::string& name = host.node.name;
  if (host.watchdog.holder) return notice::setup_watchdog_busy(name, *host.watchdog.holder);
  if (host.features.contains("virtual")) return notice::setup_watchdog_virtual(name);
  return notice::setup_watchdog_missing(name);
}

Arming ask_about_arming(const Options& options) {
  // --yes would accept the risk without showing it.
  if (!options.terminal || options.yes) return Arming::undecided;
  const std::string question = render(notice::setup_watchdog_risk()) + ".\nArm the watchdogs?";
  return ask_to_confirm(options, question) ? Arming::yes : Arming::no;
}

void add_watchdog_steps(Plan& plan, const Target& host, Arming arm) {
  const bool is_in_effect = host.watchdog.configured && !host.features.contains("unread-settings");
  if (is_in_effect && arm == host.watchdog.arm) return;
  std::vector<std::string> action{"configure_watchdog", host.watchdog.device};
  if (arm == Arming::automatic) action.emplace_back("auto");
  if (arm == Arming::yes) action.emplace_back("true");
  if (arm == Arming::no) action.emplace_back("false");
  plan.add(notice::setup_step_watchdog(host.node.name, host.watchdog.device), host, action);
  // Only one daemon at a time may be away.
  if (!host.features.contains("daemon") || !host.features.contains("state")) return;
  plan.add(notice::setup_step_join(host.node.name),
           [=] { return retry([&] { return has_joined(host); }); });
}

bool has_second_link(const CorosyncConf& conf) {
  return std::ranges::all_of(conf.voters(),
                             [](const CorosyncNode& node) { return node.addresses.size() >= 2; });
}

}  // namespace

Arming arming_of(const std::string& word) {
  if (word == "auto") return Arming::automatic;
  return word == "true" || word == "yes" ? Arming::yes : Arming::no;
}

Arming default_arming(const Targets& hosts, const CorosyncConf& conf) {
  for (const Arming arm : {Arming::yes, Arming::automatic, Arming::no}) {
    if (std::ranges::any_of(hosts, [&](const Target& host) { return host.watchdog.arm == arm; })) {
      return arm;
    }
  }
  // With one network, the storage probably shares its switch, which a heartbeat does not reveal.
  return has_second_link(conf) ? Arming::automatic : Arming::undecided;
}

void add_watchdogs(Plan& plan, const Options& options, const Targets& hosts,
                   const CorosyncConf& conf, const std::string& choice) {
  if (plan.rejected()) return;
  Targets equipped;
  for (const Target& host : vm_hosts(of_kind(hosts, NodeKind::voter))) {
    if (host.watchdog.device.empty()) {
      plan.inform(why_no_watchdog(host));
    } else {
      equipped.push_back(host);
    }
  }
  if (equipped.empty()) return;
  const bool has_enough_nodes = conf.voters().size() >= 3;  // R20
  Arming arming = default_arming(equipped, conf);
  if (!choice.empty()) arming = arming_of(choice);
  if (arming == Arming::undecided && has_enough_nodes) arming = ask_about_arming(options);
  std::map<Arming, std::vector<std::string>> names;
  for (const Target& host : equipped) {
    const bool keeps = host.watchdog.arm != Arming::undecided && choice.empty();
    const Arming arm = keeps ? host.watchdog.arm : arming;
    add_watchdog_steps(plan, host, arm);
    names[arm].push_back(host.node.name);
  }
  if (!has_enough_nodes) return plan.inform(notice::setup_watchdog_few_nodes());
  if (arming == Arming::undecided) {
    plan.inform(notice::setup_watchdog_undecided(notice::setup_watchdog_risk()));
  }
  for (const auto& [arm, nodes] : names) {
    if (arm == Arming::yes) plan.inform(notice::setup_watchdog_chosen(nodes));
    if (arm == Arming::automatic) plan.inform(notice::setup_watchdog_automatic(nodes));
    if (arm == Arming::no) plan.inform(notice::setup_watchdog_declined(nodes));
  }
  const bool arms = names.contains(Arming::yes) || names.contains(Arming::automatic);
  if (arms && !has_second_link(conf)) plan.inform(notice::setup_watchdog_risk());
}

Argument watchdog_option(std::string* choice) {
  return {.name = "--watchdog",
          .target = choice,
          .help = "Whether all nodes arm their watchdogs (default: auto with two links, else ask)",
          .choices = {"yes", "no", "auto"}};
}

}  // namespace clusterd::ctl::setup
