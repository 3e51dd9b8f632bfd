#include "clusterd/ctl/import/pacemaker_topics.h"

#include <algorithm>

#include "clusterd/codec/json_notice.h"
#include "clusterd/notices/import.h"

namespace clusterd::ctl::pacemaker {
namespace {

struct OmissionTopic {
  bool blocks = false;
  NoticeType<0> title;
  std::vector<NoticeCode> reasons;  // empty: all remaining ones
};

std::vector<OmissionTopic> ranked_topics() {
  using namespace notice;
  return {{true, import_topic_pacemaker, {import_needs_pacemaker}},
          {true, import_topic_unfenced, {import_node_unfenced}},
          {true, import_topic_secrets, {import_secret_external, import_secret_in_file}},
          {true, import_topic_drbd, {import_drbd_rejected}},
          {true, import_topic_unmanaged, {import_vm_unmanaged, import_maintenance}},
          {true, import_topic_resources, {import_resource_unused}},
          {false, import_topic_mirrors, {import_drbd_adopted}},
          {false,
           import_topic_fencing_lost,
           {import_fence_agent, import_fence_disabled, import_fence_targets, import_fence_level,
            import_fence_not_in_level, import_fence_unknown_node}},
          {false,
           import_topic_fencing_changed,
           {import_fence_replaced, import_fence_option, import_fence_unchecked}},
          {false, import_topic_services, {import_service}},
          {false, import_topic_stopped, {import_vm_no_node}},
          {false,
           import_topic_constraints,
           {import_constraint, import_constraint_attribute, import_rule, import_conditional}},
          {false, import_topic_failback, {import_failback}},
          {false, import_topic_settings, {}}};
}

// The id of a setting is usually generated, so its name is more useful.
std::string subject_of(const Omission& omission) {
  const Notice& reason = omission.reason;
  if (reason != notice::import_setting && reason != notice::import_element) return omission.id;
  return notice_json(reason).at("args").front().get<std::string>();
}

}  // namespace

std::vector<OmissionGroup> rank_omissions(const Cib& cib, const std::string& file) {
  constexpr std::size_t kExamples = 4;
  std::vector<OmissionGroup> groups;
  auto remaining = cib.omissions();
  for (const OmissionTopic& topic : ranked_topics()) {
    OmissionGroup group{topic.blocks};
    std::set<std::string> subjects;
    Ids examples;
    std::erase_if(remaining, [&](const auto& entry) {
      const Omission& omission = entry.second;
      const auto matches = [&](NoticeCode code) { return omission.reason == code; };
      if (!topic.reasons.empty() && std::ranges::none_of(topic.reasons, matches)) return false;
      group.items.push_back(
          notice::import_omitted(file, entry.first, omission.id, omission.reason));
      const auto [subject, is_new] = subjects.insert(subject_of(omission));
      if (is_new && examples.size() < kExamples) examples.push_back(*subject);
      return true;
    });
    if (group.items.empty()) continue;
    const std::size_t more = subjects.size() - examples.size();
    const auto& heading = topic.blocks ? notice::import_blocker : notice::import_review;
    group.heading = heading(topic.title(), examples, more > 0 ? std::optional(more) : std::nullopt);
    groups.push_back(std::move(group));
  }
  return groups;
}

}  // namespace clusterd::ctl::pacemaker
