// The declarations, commands and conditions for backups and restores.
#include <algorithm>

#include "tests/scenario/player.h"
#include "tests/sim/backup_workload.h"

namespace clusterd::scenario {
namespace {

Duration backup_time(const std::string& text) {
  return std::chrono::ceil<Duration>(span(text));
}

void set_repository_key(Repository& repository, const std::string& key, const std::string& value) {
  if (key == "parallel_jobs") {
    repository.parallel_jobs = static_cast<std::uint32_t>(number(value));
  } else if (key == "copy_to") {
    repository.copy_to = value;
  } else if (key == "prune_every") {
    repository.prune_every = backup_time(value);
  } else if (key == "check_every") {
    repository.check_every = backup_time(value);
  } else if (key == "append_only") {
    if (either(value, "yes", "no")) sim::make_append_only(repository);
  } else if (key == "scan_every") {
    repository.scan_every = backup_time(value);
  } else if (key == "job_timeout") {
    repository.job_timeout = backup_time(value);
  } else {
    throw Failure("unknown key '{}' for 'repository'", key);
  }
}

void set_policy_key(BackupPolicy& policy, const std::string& key, const std::string& value) {
  if (key == "every") {
    policy.every = backup_time(value);
  } else if (key == "test_every") {
    policy.test_every = backup_time(value);
  } else if (key == "auto_test_every") {
    policy.auto_test_every = backup_time(value);
  } else if (key == "compare_every") {
    policy.compare_every = backup_time(value);
  } else if (key == "keep") {
    policy.keep.last = static_cast<std::uint32_t>(number(value));
  } else if (key == "min_age") {
    policy.keep.min_age = backup_time(value);
  } else if (key == "quiesce") {
    policy.quiesce = value_of<Quiesce>(value);
  } else if (key == "exclude") {
    policy.exclude_disks = name_set(value);
  } else if (key == "window") {
    policy.window = value;
  } else {
    throw Failure("unknown key '{}' for 'policy'", key);
  }
}

std::string compare_count(std::size_t actual, const std::string& wanted) {
  return actual == number(wanted) ? "" : fmt::format("there are {}", actual);
}

}  // namespace

// repository vault parallel_jobs=3 | policy vm1 vault every=1h | policy all vault
void Player::declare_backups(Declarations& all, const Words& words) const {
  const std::string& name = word(words, 1);
  if (words[0] == "repository") {
    Repository& repository = all.repositories[name] = sim::simulated_repository(name);
    for (std::size_t i = 2; i < words.size(); ++i) {
      const auto [key, value] = key_and_value(words[i]);
      set_repository_key(repository, key, value);
    }
    return;
  }
  BackupPolicy policy{.repository = word(words, 2), .every = Duration(0)};
  for (std::size_t i = 3; i < words.size(); ++i) {
    const auto [key, value] = key_and_value(words[i]);
    set_policy_key(policy, key, value);
  }
  if (name != "all" && !all.vms.contains(name)) throw Failure("unknown VM '{}'", name);
  for (auto& [vm_name, vm] : all.vms.edit_all()) {
    if (name != "all" && name != vm_name) continue;
    sim::declare_restorable_image(all, vm_name);
    vm.policy.backup = policy;
    if (policy.repository == "none") vm.policy.backup.reset();
  }
}

void Player::add_backups() {
  const auto world = [this]() -> sim::SimBackupWorld& { return cluster().env().world.backups; };
  commands_["repository-fault"] = [world](const Words& w) {
    auto& fault = world().repositories[word(w, 1)].fault;
    fault.reset();
    if (word(w, 2) != "none") fault = value_of<BackupError>(w[2]);
  };
  commands_["repository-fault-on"] = [this, world](const Words& w) {
    auto& faults = world().repositories[word(w, 2)].node_faults;
    const NodeId id = running_node(word(w, 1)).id();
    faults.erase(id);
    if (word(w, 3) != "none") faults[id] = value_of<BackupError>(w[3]);
  };
  commands_["repository-spoils"] = [world](const Words& w) {
    world().repositories[word(w, 1)].spoils_writes = either(word(w, 2), "yes", "no");
  };
  commands_["damage-points"] = [this, world](const Words& w) {
    auto& points = world().repositories[word(w, 2)].points[sim::vm_id(vm_number(word(w, 1)))];
    for (sim::SimPoint& point : points) point.damaged = either(word(w, 3), "yes", "no");
  };
  commands_["repository-blobs"] = [world](const Words& w) {
    world().repositories[word(w, 1)].blobs = number(word(w, 2));
  };
  commands_["lose-point"] = [this, world](const Words& w) {
    const VmId vm = sim::vm_id(vm_number(word(w, 1)));
    const std::vector<sim::SimPoint> points = world().repositories[word(w, 2)].points[vm];
    if (points.empty()) throw Failure("{} has no restore point", w[1]);
    const bool newest = either(word(w, 3), "newest", "oldest");
    sim::lose_point(cluster(), w[2], vm, (newest ? points.back() : points.front()).id);
  };
  commands_["job-time"] = [world](const Words& w) { world().job_time = span(word(w, 1)); };
  commands_["raw-disk"] = [world](const Words& w) {
    world().raw.insert(sim::vm_id(vm_number(word(w, 1))));
  };
  commands_["bypass-bitmaps"] = [this, world](const Words& w) {
    const VmId vm = sim::vm_id(vm_number(word(w, 1)));
    sim::SimWorld& hosts = cluster().env().world;
    if (hosts.active_on(vm).empty()) throw Failure("{} does not run", w[1]);
    for (const NodeId id : hosts.active_on(vm)) {
      world().bypass(hosts.host(id).domains.at(vm), number(word(w, 2)) % sim::kSimBlocks);
    }
  };
  commands_["foreign-writes"] = [world](const Words& w) {
    world().faults.foreign_write = either(word(w, 1), "on", "off") ? 1000 : 0;
  };
  commands_["freezes"] = [world](const Words& w) {
    world().faults.freeze_late = either(word(w, 1), "late", "work") ? 1000 : 0;
  };
  commands_["thaws"] = [world](const Words& w) {
    world().faults.thaw_fails = either(word(w, 1), "fail", "work") ? 1000 : 0;
  };
  commands_["movers"] = [world](const Words& w) {
    world().faults.mover_lingers = either(word(w, 1), "linger", "end") ? 1000 : 0;
  };
  commands_["backup"] = [this](const Words& w) { backup(w); };
}

// backup n1 now vm1 | backup n1 prune vault | backup n1 restore vm1 --instant
void Player::backup(const Words& words) {
  const sim::SimNode& at = running_node(word(words, 1));
  const std::string& what = word(words, 2);
  const std::string& subject = word(words, 3);
  const auto has = [&](const char* option) { return std::ranges::count(words, option) != 0; };
  ControlRequest request = CancelBackup{{}, subject};
  if (what == "restore") {
    const VmId vm = sim::vm_id(vm_number(subject));
    const std::string& name = at.state().config.vms.at(subject).policy.backup->repository;
    const auto& points = cluster().env().world.backups.repositories[name].points[vm];
    if (points.empty()) throw Failure("{} has no restore point", subject);
    const std::string& point = (has("--newest") ? points.back() : points.front()).id;
    auto restore = sim::restore_in_place(cluster(), at, vm, name, point, has("--instant"));
    if (!restore) throw Failure("{} has no disk of the point {}", subject, point);
    restore->discard_writes = has("--discard-writes");
    for (auto& [target, disk] : restore->order->disks) disk.overwrite = !has("--unconfirmed");
    request = std::move(*restore);
  } else if (what != "cancel") {
    BackupCommand command;
    if (what != "now") command.kind = value_of<BackupJobKind>(what);
    (subject.starts_with("vm") ? command.vm : command.repository) = subject;
    request = std::move(command);
  }
  // The reply to a restore follows its end, and a scenario injects faults before that.
  const ClientId client = cluster().send(at.id(), std::move(request));
  cluster().run_until([&] { return cluster().reply_to(client) != nullptr; },
                      std::chrono::milliseconds(100));
  const ControlReply* reply = cluster().reply_to(client);
  reply_ = reply != nullptr ? *reply : ControlReply{ReplyCode::unknown};
}

// backup jobs 2 | backup peak 3 | backup points vm1 vault 2 | backup frozen vm1
std::string Player::check_backup(const Words& condition) const {
  sim::SimWorld& world = cluster().env().world;
  sim::SimBackupWorld& backups = world.backups;
  const std::string& what = word(condition, 1);
  if (what == "jobs") return compare_count(backups.jobs.size(), word(condition, 2));
  if (what == "peak") return compare_count(backups.peak_jobs, word(condition, 2));
  if (what == "replied") return cluster().unanswered();
  if (what == "protected") {
    std::set<VmId> vms;
    for (const auto& [name, repository] : backups.repositories) {
      for (const auto& [id, points] : repository.points) {
        if (!points.empty()) vms.insert(id);
      }
    }
    return compare_count(vms.size(), word(condition, 2));
  }
  const VmId vm = sim::vm_id(vm_number(word(condition, 2)));
  const sim::SimDisk& disk = backups.image("/san/" + condition[2]);
  if (what == "on") {
    const NodeId node(node_number(word(condition, 3)));
    const bool runs = std::ranges::any_of(backups.jobs, [&](const auto& job) {
      return job.second.host == node && job.second.uses("/san/" + condition[2]);
    });
    return runs ? "" : "no job uses its disk there";
  }
  if (what == "points") {
    const auto& points = backups.repositories[word(condition, 3)].points[vm];
    return compare_count(points.size(), word(condition, 4));
  }
  if (what == "having") {
    const auto count = std::ranges::count_if(
        backups.repositories[word(condition, 3)].points[vm],
        [&](const sim::SimPoint& point) { return point.stored.contains(word(condition, 4)); });
    return compare_count(static_cast<std::size_t>(count), word(condition, 5));
  }
  if (what == "state" || what == "counted") {
    const std::vector<VmBackupReport> vms = status().backups.vms;
    const auto report = std::ranges::find(vms, condition[2], &VmBackupReport::name);
    if (report == vms.end()) return "the status has no such VM";
    const bool is_copy = report->copy_to == word(condition, 3);
    if (what == "counted") {
      const auto& points = is_copy ? report->copies : report->points;
      return points ? compare_count(points->count, word(condition, 4)) : "there was no scan";
    }
    const std::string state(yaml_value((is_copy ? report->copy : report->backup).state));
    return state == word(condition, 4) ? "" : "it is " + state;
  }
  if (what == "bitmaps") return compare_count(disk.bitmaps.size(), word(condition, 3));
  const std::map<std::string, bool> facts = {
      {"frozen", std::ranges::any_of(world.active_on(vm),
                                     [&](NodeId id) {
                                       return world.host(id).domains.at(vm).frozen_from.has_value();
                                     })},
      {"capturing", backups.captures.contains(vm)},
      {"partial", disk.partial},
      {"overlay", disk.overlay.has_value()},
      {"restored", !disk.partial && disk.restored}};
  if (!facts.contains(what)) throw Failure("unknown condition 'backup {}'", what);
  return facts.at(what) ? "" : "that is not so";
}

}  // namespace clusterd::scenario
