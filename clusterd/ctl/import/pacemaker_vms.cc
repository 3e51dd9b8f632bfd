#include <fmt/core.h>

#include <algorithm>
#include <filesystem>

#include "clusterd/base/text.h"
#include "clusterd/config/domain_file.h"
#include "clusterd/ctl/import/pacemaker_constraints.h"
#include "clusterd/ctl/import/pacemaker_drbd.h"
#include "clusterd/ctl/import/pacemaker_translation.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/import.h"

namespace clusterd::ctl::pacemaker {
namespace {

bool is_qemu_vm(const Primitive& primitive) {
  const std::string uri = primitive.parameters.peek("hypervisor");
  return primitive.standard == "ocf" && primitive.type == "VirtualDomain" && !primitive.cloned &&
         (uri.empty() || uri == "qemu:///system");
}

// The agents of the provider `pacemaker` and promotable clones need a running Pacemaker.
bool is_usable_resource(const Primitive& primitive) {
  return primitive.standard == "ocf" && primitive.provider != "pacemaker" &&
         !primitive.promotable && primitive.type != "VirtualDomain";
}

bool is_cloned_service(const Primitive& primitive) {
  return primitive.cloned && primitive.standard != "ocf" && primitive.standard != "stonith";
}

DesiredState take_state(Primitive& primitive) {
  Settings& meta = primitive.meta;
  const bool stopped = meta.take_if("target-role", "stopped");
  meta.take_if("target-role", "started");
  const bool managed = meta.take("is-managed", parse_boolean).value_or(true);
  const bool maintenance = meta.take("maintenance", parse_boolean).value_or(false);
  if (!managed || maintenance) return DesiredState::unmanaged;
  return stopped ? DesiredState::stopped : DesiredState::running;
}

struct ImportedVm {
  std::string name;
  VmDeclaration declaration;
  PlacementRules placement;
  Ids needs;  // the ids of the resources that start before it on its node, in that order
  std::map<std::string, std::int64_t> scores;
};

class VmTranslator {
 public:
  VmTranslator(Cib& cib, const std::string& drbd, Translation& out)
      : cib_(cib), out_(out), constraints_(read_constraints(cib)), drbd_(cib, drbd) {}

  void run(const std::string& domains, config::ConfigErrors& errors) {
    symmetric_ = cib_.properties.take("symmetric-cluster", parse_boolean).value_or(true);
    const bool maintenance =
        cib_.properties.take("maintenance-mode", parse_boolean).value_or(false);
    for (auto& [id, primitive] : cib_.primitives) {
      states_[id] = take_state(primitive);
      if (maintenance) states_[id] = DesiredState::unmanaged;
      if (is_qemu_vm(primitive)) read_domain_of(id, domains, errors);
    }
    if (!errors.empty()) return;
    translate_mirrors();
    join_colocated();
    for (const auto& [id, vm] : vms_) vms_together_[together_.at(id)].push_back(id);
    for (auto& [id, vm] : vms_) {
      std::set<std::string> visited{id};
      collect_needs(id, id, visited);
    }
    for (const CibRelation& order : constraints_.orders) translate_order(order);
    for (const CibRelation& colocation : constraints_.colocations) translate_colocation(colocation);
    translate_locations();
    for (auto& [id, vm] : vms_) declare(id, vm);
    for (const auto& [id, primitive] : cib_.primitives) {
      if (vms_.contains(id) || resources_.contains(id) || is_drbd(primitive) ||
          primitive.standard == "stonith")
        continue;
      cib_.omit(primitive.element, is_cloned_service(primitive)
                                       ? notice::import_service(primitive.agent())
                                       : notice::import_resource_unused(primitive.agent()));
    }
  }

 private:
  void read_domain_of(const std::string& id, const std::string& domains,
                      config::ConfigErrors& errors) {
    namespace fs = std::filesystem;
    Primitive& primitive = cib_.primitives.at(id);
    const fs::path config = primitive.parameters.take("config");
    std::vector<fs::path> files{config};
    if (!domains.empty())
      files = {fs::path(domains) / (id + ".xml"), domains / config.filename(), config};
    std::error_code ignored;  // an inaccessible file counts as missing
    const auto file = std::ranges::find_if(
        files, [&](const fs::path& path) { return fs::is_regular_file(path, ignored); });
    if (file == files.end()) {
      return cib_.fail(primitive.element,
                       fmt::format("cannot find the domain XML \"{}\" of {}. Copy it to DIR/{}.xml "
                                   "and add --domains DIR",
                                   config.string(), id, id));
    }
    const auto xml = config::read_text_file(*file, limits::kDomainXml, errors);
    const auto facts = xml ? config::read_domain(*file, *xml, "", errors) : std::nullopt;
    if (!facts) return;
    pugi::xml_document document;
    document.load_string(xml->c_str());
    const std::string name = document.child("domain").child_value("name");
    const auto is_namesake = [&](const auto& other) { return other.second.name == name; };
    if (!is_name(name) || std::ranges::any_of(vms_, is_namesake)) {
      return cib_.fail(primitive.element,
                       fmt::format("the domain name \"{}\" must be unique, and may contain only "
                                   "letters, digits, '.', '_' and '-'",
                                   name));
    }
    out_.declarations.domain_xml.emplace(facts->xml, *xml);
    vms_[id] = {.name = name, .declaration = {.domain = *facts}};
  }

  void translate_mirrors() {
    std::vector<Devices> devices;
    for (const auto& [id, vm] : vms_) devices.push_back(vm.declaration.domain.devices);
    for (const auto& [id, primitive] : cib_.primitives) {
      if (is_drbd(primitive)) drbd_.translate(id, states_.at(id), devices);
    }
    out_.declarations.mirrors = drbd_.mirrors();
  }

  bool is_cloned(const std::string& id) const { return cib_.primitives.at(id).cloned; }

  // Gives all resources that must share a node the same entry in together_.
  void join_colocated() {
    for (const auto& [id, primitive] : cib_.primitives) together_[id] = id;
    for (const CibRelation& rule : constraints_.colocations) {
      if (rule.score != kInfinity || is_cloned(rule.first) || is_cloned(rule.then)) continue;
      const std::string from = together_.at(rule.first);
      const std::string to = together_.at(rule.then);
      for (auto& [id, group] : together_) {
        if (group == from) group = to;
      }
    }
  }

  // Follows the orders backwards from `id`, through the resources on the node of `vm`.
  void collect_needs(const std::string& vm, const std::string& id, std::set<std::string>& visited) {
    for (const CibRelation& order : constraints_.orders) {
      if (order.then != id) continue;
      const bool local = is_cloned(order.first) || together_.at(order.first) == together_.at(vm);
      if (!local || !visited.insert(order.first).second) continue;
      collect_needs(vm, order.first, visited);
      if (!vms_.contains(order.first)) vms_.at(vm).needs.push_back(order.first);
    }
  }

  bool needs(const std::string& vm, const std::string& id) const {
    return vm == id || std::ranges::count(vms_.at(vm).needs, id) != 0;
  }

  // Returns the VM with this id, or the VMs that need the resource with this id.
  Ids users_of(const std::string& id) const {
    Ids users;
    for (const auto& [vm, imported] : vms_) {
      if (needs(vm, id)) users.push_back(vm);
    }
    return users;
  }

  void omit(const CibRelation& relation) {
    cib_.omit(relation.element, notice::import_constraint(Ids{relation.first, relation.then}));
  }

  void translate_order(const CibRelation& order) {
    const Ids users = users_of(order.then);
    if (users.empty()) omit(order);
    for (const std::string& vm : users) {
      if (!vms_.contains(order.first)) {
        if (!needs(vm, order.first)) omit(order);
      } else if (order.first != vm) {
        auto& earlier = vms_.at(vm).declaration.policy.start_after;
        if (!earlier) earlier.emplace();
        earlier->insert(vms_.at(order.first).name);
      }
    }
  }

  // Returns the VMs that must run on the node of this resource.
  Ids vms_with(const std::string& id) const {
    const auto found = vms_together_.find(together_.at(id));
    return found == vms_together_.end() ? Ids() : found->second;
  }

  void translate_colocation(const CibRelation& rule) {
    if (rule.score == kInfinity) {
      const Ids users = users_of(rule.then);
      const auto covers = [&](const std::string& vm) { return needs(vm, rule.first); };
      const bool joined_vms = !users.empty() && !is_cloned(rule.first) && !is_cloned(rule.then) &&
                              !users_of(rule.first).empty();
      if (!joined_vms && std::ranges::none_of(users, covers)) omit(rule);
      return;  // declare() derives the affinity from together_
    }
    const Ids firsts = vms_with(rule.first);
    const Ids thens = vms_with(rule.then);
    if (rule.score == 0 || firsts.empty() || thens.empty() || firsts == thens) return omit(rule);
    for (const std::string& then : thens) {
      PlacementRules& placement = vms_.at(then).placement;
      auto& names = rule.score == -kInfinity ? placement.anti_affinity
                    : rule.score < 0         ? placement.prefer.anti_affinity
                                             : placement.prefer.affinity;
      for (const std::string& first : firsts) names.insert(vms_.at(first).name);
    }
  }

  void translate_locations() {
    // A constraint on a group counts once, although it has been expanded to all members.
    std::set<std::tuple<Element, std::string, std::string, std::int64_t>> counted;
    std::set<Element> used;
    for (const CibLocation& location : constraints_.locations) {
      const bool cloned = is_cloned(location.resource);
      for (const auto& id : cloned ? users_of(location.resource) : vms_with(location.resource)) {
        used.insert(location.element);
        for (const auto& [node, score] : location.scores) {
          // A clone runs on all nodes that it may use, so only its bans restrict a VM.
          if (cloned && score >= 0) continue;
          if (!counted.emplace(location.element, id, node, score).second) continue;
          std::int64_t& total = vms_.at(id).scores[node];
          total = add_scores(total, cloned ? -kInfinity : score);
        }
      }
    }
    for (const CibLocation& location : constraints_.locations) {
      if (used.contains(location.element)) continue;
      cib_.omit(location.element, notice::import_constraint(Ids{location.resource}));
    }
    if (!symmetric_) restrict_to_common_nodes();
  }

  // In an opt-in cluster, a VM can run only on nodes on which its resources are enabled too.
  void restrict_to_common_nodes() {
    std::map<std::string, std::set<std::string>> enabled;
    for (const CibLocation& location : constraints_.locations) {
      for (const auto& [node, score] : location.scores) {
        if (score >= 0) enabled[location.resource].insert(node);
      }
    }
    for (const auto& [resource, nodes] : enabled) {
      for (const auto& id : is_cloned(resource) ? users_of(resource) : vms_with(resource)) {
        for (auto& [node, total] : vms_.at(id).scores) {
          if (!nodes.contains(node)) total = -kInfinity;
        }
      }
    }
  }

  // Pacemaker runs no resource on a node with a negative score. Returns false if no node remains.
  bool place(ImportedVm& vm, Primitive& primitive) {
    PlacementRules& placement = vm.placement;
    std::map<std::int64_t, Ids, std::greater<>> tiers;
    for (const auto& [node, score] : vm.scores) {
      if (score < 0 && symmetric_) placement.avoid.insert(node);
      if (score >= 0 && !symmetric_) placement.allow.insert(node);
      if (score > 0) tiers[score].push_back(node);
    }
    for (const auto& [score, nodes] : tiers) placement.prefer.nodes.push_back(nodes);
    const auto stickiness = primitive.meta.take("resource-stickiness", parse_score).value_or(0);
    if (!tiers.empty() && tiers.begin()->first > stickiness) {
      cib_.omit(primitive.element, notice::import_failback());
    }
    if (symmetric_ ? placement.avoid.size() < cib_.nodes.size() : !placement.allow.empty()) {
      return true;
    }
    placement.avoid.clear();
    cib_.omit(primitive.element, notice::import_vm_no_node());
    return false;
  }

  std::string declare_resource(const std::string& id) {
    if (resources_.contains(id)) return resources_.at(id);
    Primitive& primitive = cib_.primitives.at(id);
    OcfResource resource{.agent = primitive.agent(),
                         .description = description_of(primitive.element)};
    resource.secrets = extract_secrets(cib_, primitive, out_);
    for (const auto& [name, pair] : std::map(primitive.parameters.pairs)) {
      const std::string value = primitive.parameters.take(name);
      if (!value.empty()) resource.parameters[name] = value;
    }
    // A clone that is limited to some of the nodes is not known to be safe on all of them.
    const auto copies = parse_score(primitive.meta.peek("clone-max")).value_or(kInfinity);
    resource.exclusive = !primitive.cloned || copies < std::ssize(cib_.nodes);
    if (!resource.exclusive) primitive.meta.take("clone-max");
    for (const char* name : {"interleave", "resource-stickiness"}) primitive.meta.take(name);
    resource.start_timeout = cib_.timeout(primitive, "start").value_or(resource.start_timeout);
    resource.stop_timeout = cib_.timeout(primitive, "stop").value_or(resource.stop_timeout);
    resource.monitor_timeout =
        cib_.timeout(primitive, "monitor").value_or(resource.monitor_timeout);
    for (const Element operation : primitive.operations) {
      const auto interval = parse_timeout(attribute(operation, "interval"));
      if (attribute(operation, "name") != "monitor" || !interval) continue;
      resource.monitor_interval = *interval;
      break;
    }
    cib_.omit_remaining(primitive, {"start", "stop", "monitor"});
    const std::string name = unused_name(id, out_.declarations.resources);
    out_.declarations.resources[name] = resource;
    return resources_[id] = name;
  }

  // Pacemaker does not run a resource if one that it depends on is disabled.
  bool is_disabled(const std::string& id, std::set<std::string>& visited) const {
    if (states_.at(id) == DesiredState::stopped) return true;
    if (!visited.insert(id).second) return false;
    const auto blocks = [&](const CibRelation& order) {
      return order.then == id && order.score > 0 && is_disabled(order.first, visited);
    };
    const auto follows = [&](const CibRelation& rule) {
      return rule.then == id && rule.score == kInfinity && is_disabled(rule.first, visited);
    };
    return std::ranges::any_of(constraints_.orders, blocks) ||
           std::ranges::any_of(constraints_.colocations, follows);
  }

  DesiredState declare_needs(const std::string& id, ImportedVm& vm, bool has_node) {
    const Element element = cib_.primitives.at(id).element;
    bool managed = states_.at(id) != DesiredState::unmanaged;
    if (!managed) cib_.omit(element, notice::import_maintenance());
    Ids stack = vm.needs;
    stack.push_back(id);
    if (const auto missing =
            drbd_.missing_for(stack, vm.declaration.domain.devices, constraints_)) {
      // The VM's resources are left out too: clusterd must not mount or unmount what is on DRBD.
      cib_.omit(element, notice::import_vm_unmanaged(*missing));
      return DesiredState::unmanaged;
    }
    std::set<std::string> visited;
    const bool runs = has_node && !is_disabled(id, visited);
    Ids names;
    for (const std::string& needed : vm.needs) {
      const Primitive& primitive = cib_.primitives.at(needed);
      if (is_cloned_service(primitive) || is_drbd(primitive) || primitive.standard == "stonith")
        continue;
      const bool usable = is_usable_resource(primitive);
      if (usable) names.push_back(declare_resource(needed));
      // clusterd would start a disabled resource for a VM that runs.
      const DesiredState state = states_.at(needed);
      const bool conflicts = runs && state == DesiredState::stopped;
      if (usable && state != DesiredState::unmanaged && !conflicts) continue;
      cib_.omit(element, notice::import_vm_unmanaged(needed));
      managed = false;
    }
    if (!names.empty()) vm.declaration.policy.resources = names;
    if (!managed) return DesiredState::unmanaged;
    return runs ? DesiredState::running : DesiredState::stopped;
  }

  void take_transport(Settings& parameters) {
    static const std::map<std::string, MigrationTransport> kTransports{
        {"ssh", MigrationTransport::ssh},
        {"tcp", MigrationTransport::tcp},
        {"tls", MigrationTransport::tls}};
    const auto found = kTransports.find(parameters.peek("migration_transport"));
    if (found == kTransports.end() || transport_.value_or(found->second) != found->second) return;
    transport_ = out_.cluster.migration.transport = found->second;
    parameters.take("migration_transport");
  }

  void declare(const std::string& id, ImportedVm& vm) {
    Primitive& primitive = cib_.primitives.at(id);
    VmPolicy& policy = vm.declaration.policy;
    const DesiredState state = declare_needs(id, vm, place(vm, primitive));
    if (state != DesiredState::running) policy.state = state;
    const std::string& leader = vms_.at(vms_with(id).front()).name;
    if (leader != vm.name) vm.placement.affinity.insert(leader);
    if (vm.placement != PlacementRules{}) policy.placement = vm.placement;
    if (primitive.top != id) policy.group = unused_name(primitive.top, std::set<std::string>());
    if (!primitive.meta.take("allow-migrate", parse_boolean).value_or(false)) {
      policy.migration = MigrationPolicy::restart;
    }
    if (const auto priority = primitive.meta.take("priority", parse_score)) {
      policy.priority = static_cast<std::uint32_t>(
          std::clamp<std::int64_t>(kDefaultPriority + *priority, 0, kInfinity));
    }
    if (const auto failures = parse_score(primitive.meta.peek("migration-threshold"));
        failures > 0 && failures <= 1000) {
      policy.restart = RestartPolicy{.attempts = static_cast<std::uint32_t>(*failures - 1)};
      primitive.meta.take("migration-threshold");
    }
    if (const std::string text = description_of(primitive.element); !text.empty()) {
      policy.description = text;
    }
    policy.on_guest_shutdown = OnGuestShutdown::restart;
    policy.start_timeout = cib_.timeout(primitive, "start");
    policy.shutdown_timeout = cib_.timeout(primitive, "stop");
    if (!policy.migration) policy.migration_timeout = cib_.timeout(primitive, "migrate_to");
    primitive.parameters.take("hypervisor");
    take_transport(primitive.parameters);
    cib_.omit_remaining(primitive, {"start", "stop", "monitor", "migrate_to", "migrate_from"});
    out_.declarations.vms.emplace(vm.name, vm.declaration);
  }

  Cib& cib_;
  Translation& out_;
  const CibConstraints constraints_;
  DrbdTranslator drbd_;
  bool symmetric_ = true;
  std::optional<MigrationTransport> transport_;
  // All of these are indexed by the id of a primitive.
  std::map<std::string, ImportedVm> vms_;
  std::map<std::string, std::string> resources_;  // the declared names
  std::map<std::string, DesiredState> states_;
  std::map<std::string, std::string> together_;
  std::map<std::string, Ids> vms_together_;  // by the values of together_
};

}  // namespace

void translate_vms(Cib& cib, const std::string& domains, const std::string& drbd, Translation& out,
                   config::ConfigErrors& errors) {
  VmTranslator(cib, drbd, out).run(domains, errors);
}

}  // namespace clusterd::ctl::pacemaker
