// The declarations, commands and conditions for two sites.
#include <algorithm>
#include <utility>

#include "clusterd/engine/data/plan_tests/site_tests.h"
#include "tests/scenario/player.h"

namespace clusterd::scenario {

sim::SimSite& Player::site() const {
  if (cluster().env().site == nullptr) throw Failure("`recovery-site` is missing");
  return *cluster().env().site;
}

// plan shop vm1,vm2 [vm1] [labels=rack:row]: the second list has the VMs with an after_start
// command.
void Player::declare_plan(Declarations& all, const Words& words) {
  RecoveryPlan& plan = all.recovery_plans[word(words, 1)] = {.site = sim::kRecoverySite,
                                                             .vms = name_set(word(words, 2))};
  for (std::size_t i = 3; i < words.size(); ++i) {
    if (words[i].find('=') == std::string::npos) {
      for (const std::string& vm : name_set(words[i])) plan.after_start[vm] = {"/sbin/readdress"};
      continue;
    }
    const auto [key, value] = key_and_value(words[i]);
    if (key == "rules") {
      plan.placement.rules = value_of<StandbyRules>(value);
      continue;
    }
    if (key == "compare_every" || key == "instant_every") {
      Duration& period = key == "compare_every" ? plan.compare_every : plan.instant_every;
      period = std::chrono::duration_cast<Duration>(span(value));
      continue;
    }
    auto& mapping =
        either(key, "labels", "repositories") ? plan.placement.labels : plan.repositories;
    for (const std::string& pair : name_set(value)) {
      mapping[pair.substr(0, pair.find(':'))] = pair.substr(pair.find(':') + 1);
    }
  }
}

void Player::add_sites() {
  // at-recovery-site power-off n1: the command or expectation refers to that cluster.
  commands_["at-recovery-site"] = [this](const Words& w) {
    sim::SimCluster* const before = std::exchange(selected_, &site().peer().cluster());
    try {
      run(joined(w, 1));
    } catch (const Failure&) {
      selected_ = before;
      throw;
    }
    selected_ = before;
  };
  commands_["site-power"] = [this](const Words& w) {
    const bool on = either(word(w, 1), "on", "off");
    for (std::uint32_t number = 1; number <= cluster().options().nodes; ++number) {
      on ? cluster().power_back(number) : cluster().pull_cord(number);
    }
  };
  commands_["link"] = [this](const Words& w) {
    const bool one_way = word(w, 1) == "receives-only";
    site().faults().cut = one_way || either(w[1], "down", "up");
    site().peer().faults().cut = !one_way && site().faults().cut;
  };
  commands_["hold-replies"] = [this](const Words& w) { site().hold_replies(number(word(w, 1))); };
  commands_["release-replies"] = [this](const Words&) { site().release_replies(); };
  commands_["replication"] = [this](const Words& w) {
    site().faults().task_fails = either(word(w, 1), "fails", "works") ? 1000 : 0;
  };
  // instants vm1 missed
  commands_["instants"] = [this](const Words& w) {
    site().faults().instant_missed[sim::vm_id(vm_number(word(w, 1)))] =
        either(word(w, 2), "missed", "taken") ? 1000 : 0;
  };
  commands_["lose-journal"] = [this](const Words& w) {
    site().lose_journal(sim::vm_id(vm_number(word(w, 1))));
  };
  commands_["deltas"] = [this](const Words& w) {
    if (word(w, 1) == "lag" || w[1] == "flow") {
      site().faults().deltas_lag = w[1] == "lag";
    } else {
      site().faults().deltas_rejected = either(w[1], "rejected", "accepted");
    }
  };
  commands_["replica-storage"] = [this](const Words& w) {
    site().set_storage_full(either(word(w, 1), "full", "free"));
  };
  // damage-replica vm1 999: another program writes to this block of the replica.
  commands_["damage-replica"] = [this](const Words& w) {
    site().disk(sim::vm_id(vm_number(word(w, 1)))).differences[number(word(w, 2))] = 0;
  };
  commands_["unpair"] = [this](const Words& w) {
    reply_ = cluster().request(running_node(word(w, 1)).id(), PairSite{site().peer().name()});
  };
  commands_["min-point-age"] = [this](const Words& w) { set_min_point_age(w); };
  commands_["site"] = [this](const Words& w) { site_command(w); };
  // await-reply 2m: waits for the reply to the site's last command with --no-wait.
  commands_["await-reply"] = [this](const Words& w) { await_site_reply(span(word(w, 1))); };
}

// min-point-age n1 1h [shop]: the list is `allow_point_loss`.
void Player::set_min_point_age(const Words& words) {
  sim::SimNode& at = running_node(word(words, 1));
  const std::string& peer = site().peer().name();
  ApplyConfiguration change{.base = at.state().config.version};
  Site& declared = change.upsert.sites[peer] = at.state().config.sites.at(peer);
  declared.min_point_age = std::chrono::duration_cast<Duration>(span(word(words, 2)));
  declared.allow_point_loss = words.size() > 3 ? name_set(words[3]) : std::set<std::string>();
  reply_ = cluster().request(at.id(), change);
}

void Player::await_site_reply(sim::SimTime limit) {
  cluster().run_until([this] { return cluster().reply_to(site_client_) != nullptr; }, limit);
  site().failovers().examine();  // the scenario may end with this reply
  const ControlReply* reply = cluster().reply_to(site_client_);
  reply_ = reply != nullptr ? *reply : ControlReply{ReplyCode::unknown};
}

// site n1 failover shop --confirm-down | site n1 reprotect shop --yes --no-wait
void Player::site_command(const Words& words) {
  const auto has = [&](const char* option) { return std::ranges::count(words, option) != 0; };
  if (const bool ends = word(words, 2) == "end-test"; ends || words[2] == "test") {
    const SiteTestRequest test{.plan = word(words, 3), .end = ends, .keep = has("--keep")};
    site_client_ = cluster().send(running_node(word(words, 1)).id(), test);
    return await_site_reply(std::chrono::minutes(3));
  }
  if (words[2] == "check") {
    reply_ = cluster().request(running_node(words[1]).id(), CheckPlan{word(words, 3)});
    return;
  }
  SiteCommand request{word(words, 3), value_of<SiteOpKind>(word(words, 2))};
  if (has("--confirm-down")) request.confirm_down = site().peer().name();
  request.overwrite = request.accept_disks = has("--yes");
  request.use_old_disks = has("--use-old-disks");
  request.force = has("--force");
  request.newest = has("--newest");
  request.dry_run = has("--dry-run");
  site_client_ = site().command(running_node(word(words, 1)).id(), request);
  await_site_reply(has("--no-wait") ? sim::SimTime(0) : std::chrono::minutes(3));
}

// site settled | site shop owner | site shop generation 2 | site shop disks vm1 diverged
std::string Player::check_site(const Words& condition) const {
  const sim::SimSite& here = site();
  if (word(condition, 1) == "settled") return sites_->unsettled();
  const std::string& what = word(condition, 2);
  const PlanState* plan = sim::plan_at(here, condition[1]);
  if (plan == nullptr) return "no active node has that plan";
  bool holds = false;
  if (what == "generation") {
    holds = plan->generation.value == number(word(condition, 3));
  } else if (what == "phase") {
    const auto phase = value_of<SitePhase>(word(condition, 3));
    holds = plan->operation && plan->operation->phase == phase;
  } else if (what == "disks") {
    const auto vm = plan->vms.find(sim::vm_id(vm_number(word(condition, 3))));
    const auto role = value_of<DiskRole>(word(condition, 4));
    holds = vm != plan->vms.end() && vm->second.disks == role;
  } else if (what == "received-by") {
    holds =
        plan->receiving_node && plan->receiving_node->node.value == node_number(word(condition, 3));
  } else if (what == "recovered") {
    std::set<sim::SimTime> moments;
    for (const auto& [vm, member] : plan->vms) moments.insert(site().disk(vm).recovered_from);
    holds = !moments.contains(sim::SimTime(0)) &&
            (moments.size() == 1) == either(word(condition, 3), "together", "apart");
  } else if (what == "point") {
    const auto& journal = site().disk(sim::vm_id(vm_number(word(condition, 3)))).journal;
    holds = !journal.empty() && targets_of(journal.back().disks->layout, PointDiskState::stored) ==
                                    name_set(word(condition, 4));
  } else if (what == "predicted") {
    const sim::SimFailoverCounts& counts = site().failovers().counts();
    holds = (either(word(condition, 3), "success", "failure") ? counts.worked : counts.failed) != 0;
  } else if (what == "cleared") {
    holds = plan->cleared;
  } else if (what == "testing") {
    holds = open_site_test(cluster().authority()->state(), condition[1]) != nullptr;
  } else if (what == "idle") {
    holds = !plan->operation;
  } else {
    holds = plan->is_owner() == either(what, "owner", "standby");
  }
  return holds ? "" : "the sites are:\n" + sites_->describe();
}

}  // namespace clusterd::scenario
