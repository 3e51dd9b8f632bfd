#include "clusterd/engine/vm/inquiry/respondent.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/inquiry/inquirer.h"

namespace clusterd {
namespace {

// The check of a writable disk would create its marker file, and that of a journal's directory a
// test file. The number keeps the check apart from those of the VMs and of other inquiries.
Need read_only_need(Need need, std::uint64_t number) {
  if (need.kind == NeedKind::writable_file || need.kind == NeedKind::writable_device) {
    need.kind = NeedKind::readable_path;
  }
  need.details.erase(need_detail::kWritable);
  need.details.erase(need_detail::kJournalSite);
  need.details["inquiry"] = std::to_string(number);
  return need;
}

}  // namespace

void Respondent::on_applied(StepContext& context, Incarnation asker, const PutQuestions& entry) {
  const ClusterState& state = context.state();
  const bool is_repeated = std::ranges::any_of(open_, [&](const auto& one) {
    return one.second.message.asker == asker && one.second.message.inquiry == entry.inquiry;
  });
  if (is_repeated || open_.size() == kMaxOpen) return;
  if (!answers_questions(state, context.self().node)) return;
  const std::uint64_t number = ++last_id_;
  Response& response = open_[number];
  response = {{asker, entry.inquiry}, context.now() + kAnswerTimeout};
  const Questions& questions = entry.questions;
  CheckResources request;
  for (const auto& [key, asked] : questions.needs) {
    // Two questions may differ only in what is removed here, and each needs an answer.
    const Need need = read_only_need(asked, ++last_id_);
    const Digest check = key_of(need);
    request.check.insert(need);
    if (const auto xml = questions.definitions.find(key); xml != questions.definitions.end()) {
      request.definitions[check] = xml->second;
    }
    response.awaited[check] = key;
    response.checks.insert(check);
  }
  if (!request.check.empty()) context.emit(std::move(request));
  if (!questions.domains.empty()) {
    response.inspections[++last_id_] = {"", {.domains = questions.domains}};
  }
  if (!questions.devices.empty()) {
    response.inspections[++last_id_] = {"/dev", {.devices = questions.devices}};
  }
  if (!questions.addresses.empty()) {
    response.inspections[++last_id_] = {"/sys/class/net", {.addresses = questions.addresses}};
  }
  if (!questions.kg_files.empty()) {
    response.inspections[++last_id_] = {*questions.kg_files.begin(),
                                        {.kg_files = questions.kg_files}};
  }
  for (const auto& [name, storage] : questions.storages) {
    const auto& mirrors = storage.pool.mirrors;
    if (mirrors && std::ranges::count(mirrors->nodes, node_name(state, context.self().node)) == 0) {
      response.message.answers.storages[name] = {};
      continue;
    }
    response.inspections[++last_id_] = {name, {.storages = {{name, storage}}}};
  }
  for (const auto& [key, image] : questions.images) {
    response.inspections[++last_id_] = {image.path, {.images = {{key, image}}}};
  }
}

void Respondent::on(const ResourcesChecked& event) {
  for (auto& [number, response] : open_) {
    for (const auto& [check, result] : event.results) {
      const auto awaited = response.awaited.find(check);
      if (awaited == response.awaited.end() || result.validating) continue;
      response.message.answers.needs[awaited->second] = {result.cause, result.detail,
                                                         result.uses_nat, result.available};
      response.awaited.erase(awaited);
    }
  }
}

void Respondent::on(const StepContext& context, const Inspected& event) {
  std::erase_if(running_, [&](const auto& one) { return one.second == event.id; });
  for (auto& [number, response] : open_) {
    if (response.inspections.erase(event.id) == 0) continue;
    Answers found = event.answers;
    for (auto& storage : found.storages) {
      std::erase_if(storage.second.volumes, [&](const std::string& volume) {
        return context.state().volumes.records.contains({storage.first, volume});
      });
    }
    Answers& answers = response.message.answers;
    answers.images.merge(found.images);
    answers.storages.merge(found.storages);
    answers.domains.merge(found.domains);
    answers.devices.merge(found.devices);
    answers.links.merge(found.links);
    answers.kg_files.merge(found.kg_files);
    answers.has_all_domains = answers.has_all_domains || found.has_all_domains;
  }
}

void Respondent::start_inspections(StepContext& context, const Response& response) {
  for (const auto& [id, inspection] : response.inspections) {
    if (running_.size() == kMaxInspections) return;
    if (running_.emplace(inspection.subject, id).second) {
      context.emit(Inspect{id, inspection.questions});
    }
  }
}

void Respondent::reconcile(StepContext& context) {
  for (auto next = open_.begin(); next != open_.end();) {
    Response& response = next->second;
    const bool is_complete = response.awaited.empty() && response.inspections.empty();
    if (!is_complete && context.now() < response.due) {
      start_inspections(context, response);
      context.wake_at(response.due);
      ++next;
      continue;
    }
    if (!response.checks.empty()) context.emit(CheckResources{{}, std::move(response.checks)});
    if (context.synced()) context.multicast(std::move(response.message));
    next = open_.erase(next);
  }
}

}  // namespace clusterd
