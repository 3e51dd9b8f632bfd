#include "clusterd/ctl/import/pacemaker_constraints.h"

#include <algorithm>

#include "clusterd/base/text.h"
#include "clusterd/notices/import.h"

namespace clusterd::ctl::pacemaker {
namespace {

constexpr int kMaxRuleSteps = 1000;  // rules can refer to each other, even in a cycle

// Returns the result of an <expression> for a node whose attribute has the value `actual`.
std::optional<bool> compare_attribute(Element expression, const std::string* actual) {
  const std::string operation = attribute(expression, "operation");
  if (operation == "defined" || operation == "not_defined") {
    return (actual != nullptr) == (operation == "defined");
  }
  if (attribute(expression, "value-source", "literal") != "literal") return std::nullopt;
  const std::string wanted = attribute(expression, "value");
  const bool is_equality = operation == "eq" || operation == "ne";
  const std::string type = attribute(expression, "type", is_equality ? "string" : "integer");
  if (actual == nullptr) return is_equality ? std::optional(operation == "ne") : std::nullopt;
  auto order = lower_ascii(*actual) <=> lower_ascii(wanted);
  if (type != "string") {
    const auto a = parse_score(*actual);
    const auto b = parse_score(wanted);
    if (type == "version" || !a || !b || std::max(std::abs(*a), std::abs(*b)) == kInfinity) {
      return std::nullopt;
    }
    order = *a <=> *b;
  }
  if (is_equality) return std::is_eq(order) == (operation == "eq");
  if (operation == "lt" || operation == "gte") return std::is_lt(order) == (operation == "lt");
  if (operation == "gt" || operation == "lte") return std::is_gt(order) == (operation == "gt");
  return std::nullopt;
}

class ConstraintReader {
 public:
  explicit ConstraintReader(Cib& cib) : cib_(cib) {}

  CibConstraints read() {
    for (const CibGroup& group : cib_.groups) {
      const Ids members = cib_.members(attribute(group.element, "id"));
      for (std::size_t i = 1; i < members.size(); ++i) {
        const CibRelation relation{group.element, members[i - 1], members[i]};
        if (group.ordered) out_.orders.push_back(relation);
        if (group.colocated) out_.colocations.push_back(relation);
      }
    }
    for (const Element element : cib_.configuration.child("constraints").children()) {
      if (!is_plain(element)) continue;
      const std::string kind = element.name();
      const std::size_t before = size();
      if (kind == "rsc_location") read_location(element);
      if (kind == "rsc_order") read_order(element);
      if (kind == "rsc_colocation") read_colocation(element);
      if (size() == before) cib_.omit(element, notice::import_constraint(Ids()));
    }
    return std::move(out_);
  }

 private:
  std::size_t size() const {
    return out_.orders.size() + out_.colocations.size() + out_.locations.size();
  }

  // Returns false, and reports the constraint, if it uses more than starts and scores. A
  // constraint on the promotion of a clone is kept, so that the VMs that need the clone are found.
  bool is_plain(Element constraint) {
    static const std::set<std::string> kAny{"id",    "rsc",  "rsc-pattern", "with-rsc",  "node",
                                            "first", "then", "score",       "sequential"};
    static const std::set<std::string> kValues{
        "role=started",         "rsc-role=started",       "with-rsc-role=started",
        "with-rsc-role=master", "with-rsc-role=promoted", "first-action=start",
        "first-action=promote", "then-action=start",      "action=start",
        "kind=mandatory",       "kind=optional",          "symmetrical=true",
        "require-all=true",     "node-attribute=#uname",  "resource-discovery=always"};
    // Without these attributes, the constraint is still right or stricter.
    static const std::set<std::string> kDetails{"symmetrical", "require-all", "influence",
                                                "resource-discovery"};
    std::vector<Element> parts{constraint};
    for (const Element set : constraint.children("resource_set"))
      parts.push_back(cib_.resolve(set));
    if (constraint.child("lifetime")) return reject(constraint, "lifetime");
    for (const Element part : parts) {
      for (const auto& key : part.attributes()) {
        const std::string name = key.name();
        const std::string pair = name + "=" + lower_ascii(key.value());
        const bool promotes =
            part != constraint &&
            (pair == "action=promote" || pair == "role=master" || pair == "role=promoted");
        if (kAny.contains(name) || kValues.contains(pair) || promotes) continue;
        if (!kDetails.contains(name)) return reject(constraint, name);
        cib_.omit(constraint, notice::import_setting(name));
      }
    }
    return true;
  }

  bool reject(Element constraint, const std::string& name) {
    cib_.omit(constraint, notice::import_constraint_attribute(name));
    return false;
  }

  Ids members(Element constraint, const std::string& id) {
    const Ids found = cib_.members(id);
    if (found.empty()) cib_.omit(constraint, notice::import_constraint(Ids{id}));
    return found;
  }

  void relate(std::vector<CibRelation>& into, Element element, const Ids& firsts, const Ids& thens,
              std::int64_t score) {
    for (const std::string& first : firsts) {
      for (const std::string& then : thens) into.push_back({element, first, then, score});
    }
  }

  // Within a sequential set, each member depends on the previous one; with a negative score, on
  // all previous ones. Each set is related to the next set as a whole.
  void relate_sets(std::vector<CibRelation>& into, Element element, std::int64_t score) {
    Ids previous_set;
    for (const Element reference : element.children("resource_set")) {
      const Element set = cib_.resolve(reference);
      const bool sequential = parse_boolean(attribute(set, "sequential")).value_or(true);
      const std::int64_t own = score_of(set).value_or(score);
      Ids all;
      Ids previous;
      for (const Element member : set.children("resource_ref")) {
        const Ids ids = members(element, attribute(member, "id"));
        if (sequential) relate(into, element, own < 0 ? all : previous, ids, own);
        all.insert(all.end(), ids.begin(), ids.end());
        previous = ids;
      }
      relate(into, element, previous_set, all, score);
      previous_set = all;
    }
  }

  static std::optional<std::int64_t> score_of(Element element) {
    if (element.attribute("kind")) return attribute(element, "kind") == "Optional" ? 0 : kInfinity;
    return parse_score(attribute(element, "score"));
  }

  void read_order(Element element) {
    const std::int64_t score = score_of(element).value_or(kInfinity);
    if (element.child("resource_set")) return relate_sets(out_.orders, element, score);
    relate(out_.orders, element, members(element, attribute(element, "first")),
           members(element, attribute(element, "then")), score);
  }

  void read_colocation(Element element) {
    const std::int64_t score = score_of(element).value_or(0);
    if (element.child("resource_set")) return relate_sets(out_.colocations, element, score);
    relate(out_.colocations, element, members(element, attribute(element, "with-rsc")),
           members(element, attribute(element, "rsc")), score);
  }

  // Returns nullopt if the result depends on the time or on the state of the cluster.
  std::optional<bool> evaluate(Element rule, const CibNode& node, int& steps) const {
    if (++steps > kMaxRuleSteps) return std::nullopt;
    if (std::string_view(rule.name()) == "expression") {
      const std::string name = attribute(rule, "attribute");
      const auto has_it = [&](const auto& other) { return other.second.attributes.contains(name); };
      if (std::none_of(cib_.nodes.begin(), cib_.nodes.end(), has_it)) return std::nullopt;
      const auto value = node.attributes.find(name);
      return compare_attribute(rule, value == node.attributes.end() ? nullptr : &value->second);
    }
    if (std::string_view(rule.name()) != "rule") return std::nullopt;
    const bool any = attribute(rule, "boolean-op") == "or";
    bool result = !any;
    for (const Element child : rule.children()) {
      const auto part = evaluate(cib_.resolve(child), node, steps);
      if (!part) return std::nullopt;
      result = any ? result || *part : result && *part;
    }
    return result;
  }

  std::optional<std::map<std::string, std::int64_t>> scores_of_rule(Element rule) const {
    const auto score = score_of(rule);
    if (!score || lower_ascii(attribute(rule, "role", "started")) != "started") return std::nullopt;
    std::map<std::string, std::int64_t> scores;
    for (const auto& [name, node] : cib_.nodes) {
      int steps = 0;
      const auto applies = evaluate(rule, node, steps);
      if (!applies) return std::nullopt;
      if (*applies) scores[name] = *score;
    }
    return scores;
  }

  void read_location(Element element) {
    Ids resources;
    if (element.attribute("rsc")) resources = members(element, attribute(element, "rsc"));
    for (const Element set : element.children("resource_set")) {
      for (const Element member : cib_.resolve(set).children("resource_ref")) {
        for (const auto& id : members(element, attribute(member, "id"))) resources.push_back(id);
      }
    }
    if (const std::string pattern = attribute(element, "rsc-pattern"); !pattern.empty()) {
      const bool inverted = pattern.starts_with('!');
      for (const auto& [id, primitive] : cib_.primitives) {
        if (matches_pattern(pattern.substr(inverted ? 1 : 0), primitive.top) != inverted) {
          resources.push_back(id);
        }
      }
    }
    const auto add = [&](const std::map<std::string, std::int64_t>& scores) {
      for (const std::string& id : resources) out_.locations.push_back({element, id, scores});
    };
    const std::string node = attribute(element, "node");
    if (const auto score = score_of(element); score && cib_.nodes.contains(node)) {
      add({{node, *score}});
    }
    for (const Element reference : element.children("rule")) {
      const auto scores = scores_of_rule(cib_.resolve(reference));
      if (scores) add(*scores);
      if (!scores) cib_.omit(cib_.resolve(reference), notice::import_rule());
    }
  }

  Cib& cib_;
  CibConstraints out_;
};

}  // namespace

CibConstraints read_constraints(Cib& cib) {
  return ConstraintReader(cib).read();
}

}  // namespace clusterd::ctl::pacemaker
