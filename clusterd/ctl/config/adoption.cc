#include "clusterd/ctl/config/adoption.h"

#include <fmt/core.h>

#include <algorithm>
#include <chrono>

#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/backup/protocol/mover_process.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/backup/backup.h"
#include "clusterd/ctl/config/ask_nodes.h"
#include "clusterd/notices/render.h"

namespace clusterd::ctl {
namespace {

// Adds the VMs of which another cluster has left restore points in the repository.
void search_repository(const std::string& name, const Repository& repository,
                       config::IdentityFacts& facts) {
  // restic retries an unreachable server for many minutes.
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  const auto listed = mover::run_mover(mover::repository_of(repository), mover::List{}, {},
                                       [&] { return std::chrono::steady_clock::now() > deadline; });
  if (const auto* failure = std::get_if<mover::Failure>(&listed)) {
    const bool is_new = failure->code == mover::FailureCode::repository_missing;
    if (!is_new) facts.unread_repositories.insert(name);
    return;
  }
  const auto& points = std::get<mover::Points>(listed);
  if (!points.unreadable.empty()) facts.unread_repositories.insert(name);
  std::map<std::string, const mover::Point*> newest;  // it has the VM's last name
  for (const mover::Point& point : points.points) newest[point.vm] = &point;
  for (const auto& [vm, point] : newest) {
    const auto uuid = Uuid::parse(vm);
    if (!uuid || point->cluster == facts.cluster_id) continue;
    facts.backups.push_back({point->vm_name, *uuid, name});
  }
}

}  // namespace

std::variant<config::IdentityFacts, ControlReply> fetch_identity_facts(
    const Options& options, const Declarations& files, const Configuration& stored,
    const config::IdentityChoices& choices) {
  const config::IdentitySearch search = config::identity_search(files, stored);
  if (search.questions.empty()) return config::IdentityFacts{};
  // The status comes last, so that it has the job of every volume that the nodes have just found.
  config::IdentityFacts facts{.inquiry = ask_nodes(options, search.questions).report};
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  const auto& status = std::get<StatusReport>(fetched);
  facts.cluster_id = status.uuid;
  facts.undeclared = status.undeclared;
  for (const TaskReport& one : status.tasks) {
    const bool creates = one.task.kind == TaskKind::create_volume && !one.task.ended;
    if (creates) facts.creating.insert(one.task.subject);
  }
  const bool adopts = choices.adopts_all || !choices.adopt.empty();
  for (const std::string& name : search.repositories) {
    // A listing is slow, and a cluster that makes backups is past its rebuild.
    if (!adopts && (choices.creates || has_stored_points(status, name))) continue;
    if (!options.host.empty()) {
      facts.unread_repositories.insert(name);  // its password is on the nodes
      continue;
    }
    const auto& declared = files.repositories.contains(name) ? files.repositories.at(name)
                                                             : stored.repositories.at(name);
    search_repository(name, declared, facts);
  }
  return facts;
}

bool ask_about_identities(const Options& options,
                          const std::vector<config::IdentityQuestion>& questions,
                          config::IdentityChoices& choices) {
  for (const auto& [vm, situation, candidate] : questions) {
    const std::string text = fmt::format(
        "{}.\nType {} to take it over with its data, or \"new\" for a new VM {}: ",
        sanitize_line(render(situation), limits::kText), candidate ? "\"adopt\"" : "its UUID", vm);
    const std::string answer = lower_ascii(trimmed(prompt(options, text)));
    const auto uuid = answer == "adopt" ? candidate : Uuid::parse(answer);
    if (!uuid && answer != "new") return false;
    choices.adopt.erase(vm);
    if (uuid) {
      choices.adopt.insert(vm + "=" + uuid->str());
    } else {
      choices.fresh.insert(vm);
    }
  }
  return !questions.empty();
}

Argument adopt_argument(std::set<std::string>& target) {
  return {"--adopt", &target,
          "VM[=UUID]: this VM exists already, so keep its identity and its data (repeatable)"};
}

Argument new_argument(std::set<std::string>& target) {
  return {"--new", &target,
          "This VM is a new one, although something of its name may exist (repeatable)"};
}

}  // namespace clusterd::ctl
