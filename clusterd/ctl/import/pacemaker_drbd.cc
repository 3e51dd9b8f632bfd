#include "clusterd/ctl/import/pacemaker_drbd.h"

#include <algorithm>

#include "clusterd/ctl/mirror/drbd_dump.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/notices/import.h"

namespace clusterd::ctl::pacemaker {
namespace {

constexpr std::string_view kDrbdDevicePrefix = "/dev/drbd";

}  // namespace

bool is_drbd(const Primitive& primitive) {
  return primitive.standard == "ocf" && primitive.type == "drbd";
}

DrbdTranslator::DrbdTranslator(Cib& cib, const std::string& dump) : cib_(cib), dump_(dump) {
  for (const auto& [id, primitive] : cib.primitives) {
    for (const auto& [name, pair] : primitive.parameters.pairs) {
      const std::string value = primitive.parameters.peek(name);
      if (value.starts_with(kDrbdDevicePrefix)) stacked_.emplace(id, value);
    }
  }
}

void DrbdTranslator::translate(const std::string& id, DesiredState state,
                               const std::vector<Devices>& vms) {
  Primitive& primitive = cib_.primitives.at(id);
  Settings& meta = primitive.meta;
  for (const char* role : {"master", "promoted"}) meta.take_if("target-role", role);
  const bool promotes =
      primitive.promotable && state == DesiredState::running && meta.peek("target-role").empty();
  const std::optional<Notice> problem =
      promotes ? add_mirror(primitive.parameters.take("drbd_resource"), vms)
               : notice::import_drbd_not_promoted();
  if (problem) {
    rejected_.insert(id);
    return cib_.omit(primitive.element, notice::import_drbd_rejected(*problem));
  }
  cib_.omit(primitive.element, notice::import_drbd_adopted());
  for (const char* name :
       {"clone-max", "clone-node-max", "master-max", "master-node-max", "promoted-max",
        "promoted-node-max", "notify", "interleave", "globally-unique", "resource-stickiness"})
    meta.take(name);
  cib_.omit_remaining(primitive.parameters);
  cib_.omit_remaining(meta);
}

std::optional<Notice> DrbdTranslator::add_mirror(const std::string& name,
                                                 const std::vector<Devices>& vms) {
  if (dump_.empty()) return notice::import_drbd_needs_dump();
  std::set<std::string> nodes;
  for (const auto& [node, declared] : cib_.nodes) nodes.insert(node);
  const auto adopted = adopt_drbd_resource(dump_, name, nodes);
  if (const auto* problem = std::get_if<Notice>(&adopted)) return *problem;
  Configuration alone;
  const MirrorDeclaration& mirror = alone.mirrors[name] = std::get<MirrorDeclaration>(adopted);
  // The primary role follows a VM, so it would not be where a file system or a volume group is.
  for (const auto& [id, device] : stacked_) {
    if (mirror_at(alone, device) != nullptr) return notice::import_drbd_below_resource(id);
  }
  const auto users = std::ranges::count_if(
      vms, [&](const Devices& devices) { return !mirrors_of(alone, devices).empty(); });
  if (users != 1) return notice::import_drbd_not_one_vm(mirror_device(mirror), users);
  translated_.mirrors[name] = mirror;
  return std::nullopt;
}

std::optional<std::string> DrbdTranslator::missing_for(const Ids& ids, const Devices& devices,
                                                       const CibConstraints& constraints) const {
  if (rejected_.empty() && mirrors().empty()) return std::nullopt;  // Pacemaker does not run DRBD
  for (const std::string& id : ids) {
    if (rejected_.contains(id)) return id;
    for (const CibRelation& rule : constraints.colocations) {
      if (rule.score != kInfinity) continue;
      if (rule.then == id && rejected_.contains(rule.first)) return rule.first;
      if (rule.first == id && rejected_.contains(rule.then)) return rule.then;
    }
    if (stacked_.contains(id)) return id;
  }
  for (const auto& [key, device] : devices) {
    Ids sources = device.reads;
    sources.push_back(device.writes);
    for (const std::string& source : sources) {
      if (source.starts_with(kDrbdDevicePrefix) && mirror_at(translated_, source) == nullptr)
        return source;
    }
  }
  return std::nullopt;
}

}  // namespace clusterd::ctl::pacemaker
