#include "clusterd/ctl/config/run_change.h"

#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/config/plan_excerpt.h"
#include "clusterd/config/profile_hardware.h"
#include "clusterd/config/rollout.h"
#include "clusterd/ctl/config/adoption.h"
#include "clusterd/ctl/config/ask_nodes.h"
#include "clusterd/ctl/config/domain_schema.h"
#include "clusterd/ctl/config/plan_output.h"
#include "clusterd/ctl/core/config_errors.h"
#include "clusterd/ctl/core/patient_request.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/ctl/storage/move_tasks.h"
#include "clusterd/ctl/storage/parallel_orders.h"
#include "clusterd/ctl/vm/snapshot.h"
#include "clusterd/model/config/finding_limit.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/notices/change_plan.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/removals.h"

namespace clusterd::ctl {
namespace {

using config::PlanStage;
using config::Rollout;

ControlReply send_patiently(const Options& options, const ControlRequest& request) {
  return repeat_while_busy(options.timeout, [&] { return send_request(options, request); });
}

// Moves the result of `fetch` to `into`, and repeats it while the daemon is busy.
template <class T, class Fetch>
ControlReply fetch_patiently(const Options& options, T& into, const Fetch& fetch) {
  return repeat_while_busy(options.timeout, [&] {
    std::variant<T, ControlReply> fetched = fetch(options);
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
    into = std::get<T>(std::move(fetched));
    return ControlReply{};
  });
}

// Replaces `facts` by `stored` and the reports that `intent` needs. Returns the first reply that
// has failed.
ControlReply fetch_facts(const Options& options, const config::ChangeIntent& intent,
                         StoredVms stored, config::ChangeFacts& facts) {
  const config::NeededFacts needed = config::facts_needed(intent);
  facts = {};
  facts.stored = std::move(stored.config);
  ControlReply result;
  const auto take = [&](bool is_needed, auto& into, const auto& fetch) {
    if (is_needed && result.code == ReplyCode::done) result = fetch_patiently(options, into, fetch);
  };
  take(needed.storage, facts.storage, fetch_storage);
  SnapshotListReport list;
  take(needed.snapshots || config::may_inherit_clone(intent.request.upsert, facts.stored), list,
       [](const Options& with) { return fetch_snapshots(with, ""); });
  facts.snapshots = std::move(list.snapshots);
  take(needed.status, facts.status, [&](const Options& with) {
    if (!stored.is_excerpt) return fetch_status(with);
    auto listed = query_vms(with, {object_names(facts.stored, ConfigSection::vms), ""});
    // If one has been deleted since, the review shows that these facts are outdated.
    const auto* failed = std::get_if<ControlReply>(&listed);
    return failed != nullptr && !is_daemon_unreachable(*failed) ? fetch_status(with) : listed;
  });
  take(needed.identity, facts.identity, [&](const Options& with) {
    Declarations files = intent.request.upsert;
    // The plan ends with the same errors, before it needs these facts.
    if (!config::inherit_hardware(files, facts.stored).empty()) files = Declarations{};
    return fetch_identity_facts(with, files, facts.stored, intent.identity);
  });
  return result;
}

// A failed change must not leave the disks that it has moved undeclared.
ControlReply declare_moved(const Options& options, Rollout::Finish last) {
  if (last.moved.empty()) return last.reply;
  config::ChangeIntent intent;
  std::set<std::string> names;
  for (const auto& [id, name] : last.moved) {
    intent.moved_vms.insert(id);
    names.insert(name);
  }
  const ControlReply declared =
      run_change(options, std::move(intent), {}, {.hides_warnings = true, .hides_plan = true})
          .reply;
  std::vector<Notice>& notices = last.reply.notices;
  if (declared.code == ReplyCode::done) {
    notices.push_back(notice::change_moves_declared(names));
  } else {
    notices.insert(notices.end(), declared.notices.begin(), declared.notices.end());
    notices.push_back(notice::change_moves_undeclared(names));
  }
  return last.reply;
}

ControlReply roll_out(const Options& options, ParallelOrders& orders, Rollout rollout) {
  MoveTasks moves(options);
  const auto print_success = [&](const ControlReply& reply) {
    if (reply.code != ReplyCode::done || options.json) return;
    for (const Notice& result : reply.notices) print_text(render(result) + "\n");
  };
  for (;;) {
    const Rollout::Step step = rollout.next();
    if (const auto* last = std::get_if<Rollout::Finish>(&step))
      return declare_moved(options, *last);
    if (const auto* order = std::get_if<Rollout::Order>(&step)) {
      orders.start(order->order);
    } else if (const auto* queue = std::get_if<Rollout::QueueMoves>(&step)) {
      moves.queue(queue->moves);
    } else if (std::holds_alternative<Rollout::AwaitMoves>(step)) {
      for (const auto& [volume, reply] : moves.await()) {
        print_success(reply);
        rollout.on_move(volume, reply);
      }
    } else if (const auto* store = std::get_if<Rollout::Store>(&step)) {
      rollout.on_stored(send_patiently(options, store->request));
    } else if (const auto* fetch = std::get_if<Rollout::Fetch>(&step)) {
      back_off(fetch->conflicts);
      config::ChangeFacts facts;
      StoredVms stored;
      ControlReply reply = fetch_patiently(options, stored.config, fetch_configuration);
      if (reply.code == ReplyCode::done) {
        reply = fetch_facts(options, rollout.intent(), std::move(stored), facts);
      }
      reply.code == ReplyCode::done ? rollout.on_facts(std::move(facts))
                                    : rollout.on_failure(reply);
    }
    const bool waits = std::holds_alternative<Rollout::Await>(step);
    for (const auto& [volume, reply] : orders.take_ended(waits)) {
      print_success(reply);
      rollout.on_volume(volume, reply);
    }
  }
}

class ChangeRun {
 public:
  ChangeRun(const Options& options, config::ChangeIntent intent, config::LoadedDeclarations loaded,
            const ApplyMode& mode, std::optional<Configuration> stored)
      : options_(options),
        intent_(std::move(intent)),
        loaded_(std::move(loaded)),
        mode_(mode),
        prefetched_(std::move(stored)) {}

  ApplyResult run() {
    const ControlReply planned = make_plan();
    const Json findings = report_findings();
    const bool is_planned = planned.code == ReplyCode::done;
    if (contains_error(findings) || (is_planned && plan_.stage == PlanStage::invalid)) {
      return {{ReplyCode::rejected, {notice::ctl_apply_invalid()}}, {{"findings", findings}}};
    }
    if (!is_planned) return {planned};
    if (plan_.stage == PlanStage::conflict) return {{ReplyCode::rejected, plan_.rejection}};

    review_["findings"] = findings;
    ApplyResult result{{}, plan_json(plan_, review_, mode_.dry_run)};
    result.differs = config::shows_difference(plan_, *facts_.review);
    for (const Removal& removal : plan_.removals) result.removals.insert(removal.name);
    if (!options_.json && !mode_.hides_plan) {
      print_text(format_plan(result.details, plan_, facts_.review->report, options_.verbose));
    }
    if (mode_.dry_run || plan_.stage != PlanStage::ready) return result;
    if (const auto cause = config::missed_inquiry(plan_, facts_)) {
      return {{ReplyCode::unavailable, {notice::change_nodes_not_asked(*cause)}}};
    }
    if (const auto refusal = confirm_removals()) {
      return {*refusal, {{"findings", findings}, {"removals", result.details.at("removals")}}};
    }
    ParallelOrders orders(options_);
    result.reply = roll_out(
        options_, orders, Rollout(std::move(intent_), facts_, std::move(plan_), orders.capacity()));
    if (result.reply.code != ReplyCode::done) result.details = Json::object();
    return result;
  }

 private:
  // Returns the failure that has prevented the final stage, if any.
  ControlReply make_plan() {
    for (unsigned conflicts = 0; conflicts <= config::kMaxVersionConflicts; ++conflicts) {
      back_off(conflicts);
      review_ = Json::object();
      ControlReply reply = draft(config::vms_to_plan_with(intent_));
      if (reply.code == ReplyCode::done && needs_other_vms_) reply = draft({});
      if (reply.code == ReplyCode::done) reply = answer_questions();
      if (reply.code != ReplyCode::done || plan_.stage != PlanStage::outdated) return reply;
    }
    return {ReplyCode::rejected, {notice::ctl_edit_conflict()}};
  }

  // Fetches the facts and makes the first plan. With `vms`, it tries an excerpt that has these.
  ControlReply draft(const std::vector<std::string>& vms) {
    StoredVms stored;
    ControlReply reply;
    if (prefetched_) {
      stored.config = *std::exchange(prefetched_, std::nullopt);
    } else {
      reply = fetch_patiently(options_, stored,
                              [&](const Options& with) { return fetch_stored_vms(with, vms); });
    }
    check_schema(stored.config);
    plan_ = {.findings = intent_.findings};
    const bool is_excerpt = stored.is_excerpt;
    needs_other_vms_ = is_excerpt && !config::changes_only_vms_of(stored.config, intent_);
    if (reply.code != ReplyCode::done || needs_other_vms_) return reply;
    reply = fetch_facts(options_, intent_, std::move(stored), facts_);
    if (reply.code != ReplyCode::done) return reply;
    plan_ = config::plan_change(intent_, facts_);
    needs_other_vms_ = is_excerpt && !config::is_independent_of_other_vms(plan_, intent_);
    return reply;
  }

  // Only the first call has an effect.
  void check_schema(const Configuration& stored) {
    if (mode_.skip_schema) return;
    loaded_.declarations.domain_xml = intent_.request.upsert.domain_xml;
    for (Finding& warning : check_changed_domains(loaded_, stored)) {
      intent_.findings.push_back(std::move(warning));
    }
    loaded_.domain_files.clear();
    intent_.is_partial = intent_.is_partial || !loaded_.errors.empty();
  }

  ControlReply answer_questions() {
    if (!mode_.dry_run && !intent_.is_partial &&
        ask_about_identities(options_, plan_.identities.questions, intent_.identity)) {
      plan_ = config::plan_change(intent_, facts_);
    }
    if (plan_.stage == PlanStage::needs_nodes) {
      facts_.nodes = ask_nodes(options_, plan_.questions);
      plan_ = config::plan_change(intent_, facts_, std::move(plan_));
    }
    if (plan_.stage != PlanStage::needs_review) return {};
    ControlReply reply = send_patiently(options_, config::review_request(plan_));
    if (reply.code != ReplyCode::done) return reply;
    review_ = Json::parse(reply.payload);
    facts_.review = config::ChangeReview{ConfigVersion(review_.at("version").get<std::uint64_t>()),
                                         !review_.at("changes").empty(),
                                         read_report<ConfigurationReview>(review_)};
    plan_ = config::plan_change(intent_, facts_, std::move(plan_));
    return {};
  }

  // Returns them as they were printed.
  Json report_findings() const {
    Json findings = review_.value("findings", Json::array());
    for (const auto* own : {&plan_.findings, &plan_.drift}) {
      for (const Json& finding : json_of(limit_findings(*own))) findings.push_back(finding);
    }
    if (mode_.hides_warnings && !intent_.is_partial && !contains_error(findings)) return findings;
    return print_findings(findings, loaded_, "stored configuration");
  }

  // It ignores --yes, which a script gives for any change.
  std::optional<ControlReply> confirm_removals() {
    std::set<std::string> open = config::unconfirmed_removals(plan_);
    if (open.empty()) return std::nullopt;
    Options interactive = options_;
    interactive.yes = false;
    if (!ask_to_confirm(interactive, "Remove " + joined(open) + "?")) {
      return ControlReply{ReplyCode::rejected, {notice::ctl_removals_unconfirmed(open)}};
    }
    plan_.request.confirmed_removals.merge(open);
    return std::nullopt;
  }

  const Options& options_;
  config::ChangeIntent intent_;
  config::LoadedDeclarations loaded_;
  const ApplyMode& mode_;
  std::optional<Configuration> prefetched_;
  config::ChangeFacts facts_;
  config::ChangePlan plan_;
  bool needs_other_vms_ = false;  // `plan_` is void, because `facts_` had only an excerpt
  Json review_;                   // as the daemon has sent it, for --json
};

}  // namespace

ApplyResult run_change(const Options& options, config::ChangeIntent intent,
                       config::LoadedDeclarations loaded, const ApplyMode& mode,
                       std::optional<Configuration> stored) {
  return ChangeRun(options, std::move(intent), std::move(loaded), mode, std::move(stored)).run();
}

}  // namespace clusterd::ctl
