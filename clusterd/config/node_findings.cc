#include "clusterd/config/node_findings.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "clusterd/config/device_findings.h"
#include "clusterd/config/exposure_findings.h"
#include "clusterd/config/image_findings.h"
#include "clusterd/config/nat_networks.h"
#include "clusterd/config/new_needs.h"
#include "clusterd/model/config/labels.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/model/config/resources.h"
#include "clusterd/model/vm/need_notice.h"
#include "clusterd/notices/inquiry.h"

namespace clusterd::config {
namespace {

Configuration configuration_after(const ApplyConfiguration& request, const Configuration& stored) {
  return with_deletions(merge(stored, request.upsert), request.deletions);
}

void ask_for_need(Questions& questions, const NewNeed& one, const VmDeclaration& vm,
                  const Configuration& next) {
  if (questions.needs.size() == kMaxAskedNeeds || questions.needs.contains(one.key)) return;
  if (one.need.kind == NeedKind::definition) {
    const auto xml = next.domain_xml.find(vm.domain.xml);
    if (xml == next.domain_xml.end() || questions.definitions.size() == kMaxAskedDefinitions)
      return;
    questions.definitions[one.key] = {vm.domain.uuid, xml->second};
  }
  questions.needs[one.key] = one.need;
}

std::optional<std::size_t> further_vms(std::size_t vms) {
  return vms > 1 ? std::optional(vms - 1) : std::nullopt;
}

// The other problems can end without a change of the host, as when a port becomes free. A missing
// disk may be about to be restored.
bool is_lasting(const NewNeed& one, CheckCause cause) {
  if (one.is_disk) return false;
  return cause == CheckCause::missing || cause == CheckCause::rejected ||
         (cause == CheckCause::insufficient && one.need.kind != NeedKind::huge_pages);
}

class NeedReview {
 public:
  NeedReview(const Configuration& stored, const Configuration& next, const NodeFacts& facts,
             bool restores)
      : stored_(stored), next_(next), facts_(facts), restores_(restores) {
    for (const auto& [name, node] : next.nodes) nodes_.insert(name);
    for (const auto& [name, answers] : facts.report.nodes) nodes_.insert(name);
  }

  void add_vm(const std::string& name, const std::vector<NewNeed>& needs) {
    if (needs.empty() || !next_.vms.contains(name)) return;
    const VmDeclaration& vm = next_.vms.at(name);
    if (facts_.report.not_asked) return add_unchecked(name, "", *facts_.report.not_asked);
    const ResolvedVm rules = resolve(next_, vm);
    const std::vector<std::string> nodes = candidates(rules, vm);
    // A resource agent may create a bridge or a device when the VM starts.
    const bool is_new = !restores_ && rules.state != DesiredState::unmanaged && !runs(name) &&
                        resources_of(next_, vm).empty();
    // libvirt may reject the XML because of another need, whose cause is more precise.
    std::set<std::string> failed;
    for (const bool definitions : {false, true}) {
      for (const NewNeed& one : needs) {
        if ((one.need.kind == NeedKind::definition) != definitions) continue;
        // A stopped VM may be declared before its files and devices are in place.
        const bool is_due =
            rules.state == DesiredState::running || one.need.kind == NeedKind::bridge;
        add_need(name, one, nodes, is_new && is_due, failed);
      }
    }
  }

  NodeFindings finish() && {
    NodeFindings result;
    for (auto& [key, lack] : lacks_) {
      lack.finding.notice =
          lack.is_everywhere
              ? notice::plan_no_node_provides(*lack.nodes.begin(), lack.problem,
                                              further_vms(lack.vms))
              : notice::plan_nodes_lack(lack.nodes, lack.problem, further_vms(lack.vms));
      result.findings.push_back(std::move(lack.finding));
    }
    for (auto& [key, problem] : problems_) result.problems.push_back(std::move(problem));
    if (unchecked_cause_) {
      result.findings.push_back({"vms." + *unchecked_.vms.begin(),
                                 notice::plan_needs_unchecked(unchecked_.nodes, *unchecked_cause_,
                                                              further_vms(unchecked_.vms.size())),
                                 Severity::warning});
    }
    // The reserve does not count on a node that is down.
    if (affects_reserve_) result.problems.push_back({std::move(unchecked_.vms)});
    std::ranges::stable_sort(result.findings, {}, &Finding::path);
    return result;
  }

 private:
  // The VMs that the same nodes cannot start because of the same need share one finding.
  struct Lack {
    Finding finding;
    std::set<std::string> nodes;
    Notice problem;  // on the first of them
    bool is_everywhere = false;
    std::size_t vms = 0;
  };
  using NodeSet = std::set<std::string>;

  [[nodiscard]] std::vector<std::string> candidates(const ResolvedVm& rules,
                                                    const VmDeclaration& vm) const {
    const auto copies = nodes_with_copies(next_, vm.domain.devices);
    std::vector<std::string> permitted;
    for (const std::string& name : nodes_) {
      const NodeDeclaration* node = next_.nodes.contains(name) ? &next_.nodes.at(name) : nullptr;
      const bool provides = node != nullptr ? std::ranges::includes(node->provides, rules.requires_)
                                            : rules.requires_.empty();
      if (provides && rules_permit(rules.placement, name, node) &&
          (!copies || copies->contains(name))) {
        permitted.push_back(name);
      }
    }
    return permitted;
  }

  // A domain that is about to be adopted must not be rejected.
  [[nodiscard]] bool runs(const std::string& vm) const {
    return is_running_domain(facts_.report, vm);
  }

  // Returns nullopt, and notes that, if the node has no definite answer.
  std::optional<NeedAnswer> answer_of(const std::string& node, const std::string& vm,
                                      const NewNeed& one) {
    const auto answers = facts_.report.nodes.find(node);
    if (answers == facts_.report.nodes.end() || !answers->second.needs.contains(one.key)) {
      if (facts_.asked.needs.contains(one.key)) {
        add_unchecked(vm, node, why_unanswered(facts_.report, node));
      } else {
        add_unchecked(vm, "", notice::inquiry_over_limit());
      }
      return std::nullopt;
    }
    NeedAnswer answer = answers->second.needs.at(one.key);
    if (readiness_of(answer.cause) == Readiness::unknown) {
      add_unchecked(vm, node, describe_need(one.need, answer.cause, answer.detail, vm));
      return std::nullopt;
    }
    // A declared VM may be using the pages itself.
    if (one.need.kind == NeedKind::huge_pages && answer.cause == CheckCause::none &&
        answer.available < one.need.bytes && !stored_.vms.contains(vm) && !runs(vm)) {
      answer.cause = CheckCause::insufficient;
    }
    if (answer.cause == CheckCause::in_use && runs(vm)) answer.cause = CheckCause::none;
    return answer;
  }

  void add_unchecked(const std::string& vm, const std::string& node, Notice cause) {
    unchecked_.vms.insert(vm);
    if (!node.empty()) unchecked_.nodes.insert(node);
    const bool is_absent = cause == notice::inquiry_node_absent;
    if (!unchecked_cause_ || (!is_absent && !affects_reserve_)) unchecked_cause_ = std::move(cause);
    affects_reserve_ = affects_reserve_ || !is_absent;
  }

  void add_need(const std::string& vm, const NewNeed& one, const std::vector<std::string>& nodes,
                bool is_strict, NodeSet& failed) {
    std::map<std::string, NeedAnswer> lacking;
    bool lasts = true;
    for (const std::string& node : nodes) {
      const auto answer = answer_of(node, vm, one);
      if (!answer || answer->cause == CheckCause::none) continue;
      if (answer->cause == CheckCause::rejected && failed.contains(node)) continue;
      lasts = lasts && is_lasting(one, answer->cause);
      lacking[node] = *answer;
    }
    if (lacking.empty()) return;
    NodeSet names;
    for (const auto& [node, answer] : lacking) names.insert(node);
    failed.insert(names.begin(), names.end());
    const bool is_everywhere = names.size() == nodes.size();
    const bool is_error = is_everywhere && lasts && is_strict;
    const NeedAnswer& first = lacking.begin()->second;
    const auto [lack, is_new] = lacks_.try_emplace({one.key, names, is_everywhere, is_error});
    if (is_new) {
      lack->second = {{"vms." + vm + one.path, {}, is_error ? Severity::error : Severity::warning},
                      names,
                      describe_need(one.need, first.cause, first.detail, vm),
                      is_everywhere};
    }
    ++lack->second.vms;
    ExpectedProblem& problem = problems_[{one.key, names}];
    problem.vms.insert(vm);
    problem.nodes = std::move(names);
    problem.problem = {one.key, first.cause, first.detail};
  }

  const Configuration& stored_;
  const Configuration& next_;
  const NodeFacts& facts_;
  const bool restores_;
  NodeSet nodes_;
  std::map<std::tuple<Digest, NodeSet, bool, bool>, Lack> lacks_;
  std::map<std::pair<Digest, NodeSet>, ExpectedProblem> problems_;
  ExpectedProblem unchecked_;
  std::optional<Notice> unchecked_cause_;
  bool affects_reserve_ = false;
};

// A network that was not asked about is not new, so its warning has been given before.
std::optional<bool> answered_nat(const NodeFacts& facts, const std::string& network) {
  const Digest key = key_of({NeedKind::network, network});
  std::optional<bool> uses_nat;
  if (!facts.asked.needs.contains(key)) return false;
  for (const auto& [node, answers] : facts.report.nodes) {
    const auto answer = answers.needs.find(key);
    if (answer == answers.needs.end() || readiness_of(answer->second.cause) == Readiness::unknown) {
      continue;
    }
    uses_nat = uses_nat.value_or(false) || answer->second.uses_nat;
  }
  return uses_nat;
}

}  // namespace

Questions node_questions(const ApplyConfiguration& request, const Configuration& stored,
                         const std::vector<VolumeOrder>& orders,
                         const std::vector<VolumeOrder>& kept) {
  Questions questions;
  const Configuration next = configuration_after(request, stored);
  const auto needs = new_needs(request.upsert, stored, next);
  // Each VM has its own disks, which must not crowd out the needs that VMs share.
  for (const bool disks : {false, true}) {
    for (const auto& [name, own] : needs) {
      for (const NewNeed& one : own) {
        if (one.is_disk == disks) ask_for_need(questions, one, request.upsert.vms.at(name), next);
      }
      if (!own.empty() && !stored.vms.contains(name)) questions.domains.insert(name);
    }
  }
  for (const auto* some : {&orders, &kept}) {
    for (const VolumeOrder& order : *some) {
      if (order.content.image.empty() || questions.images.size() == kMaxAskedImages) {
        continue;
      }
      questions.images[image_key(order)] = {order.content.image, order.format};
    }
  }
  questions.devices = device_questions(stored, next);
  add_exposure_questions(stored, next, questions);
  return questions;
}

NodeFindings node_findings(const ApplyConfiguration& request, const Configuration& stored,
                           std::vector<VolumeOrder>& orders, const std::vector<VolumeOrder>& kept,
                           const NodeFacts& facts) {
  const Configuration next = configuration_after(request, stored);
  const bool restores = request.existed || request.from_point || request.rollback_to;
  NeedReview review(stored, next, facts, restores);
  const auto needs = new_needs(request.upsert, stored, next);
  for (const auto& [name, own] : needs) review.add_vm(name, own);
  NodeFindings result = std::move(review).finish();
  const auto append = [&](std::vector<Finding> more) {
    std::ranges::move(more, std::back_inserter(result.findings));
  };
  const auto uses_nat = [&](const std::string& network) { return answered_nat(facts, network); };
  for (const auto& [name, own] : needs) append(check_nat_networks(request.upsert, name, uses_nat));
  append(device_findings(stored, next, facts, restores));
  append(exposure_findings(stored, next, facts, restores));
  append(image_findings(next, orders, kept, facts));
  return result;
}

}  // namespace clusterd::config
