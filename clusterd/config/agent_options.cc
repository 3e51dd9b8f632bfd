#include "clusterd/config/agent_options.h"

#include <fmt/core.h>

#include <algorithm>
#include <pugixml.hpp>
#include <string_view>

#include "clusterd/base/text.h"
#include "clusterd/config/declarations_file.h"
#include "clusterd/model/config/fence_option.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/render.h"

namespace clusterd::config {
namespace {

bool is_whole_number(const std::string& value) {
  return !value.empty() && value.size() < 19 &&
         value.find_first_not_of("0123456789") == std::string::npos;
}

// Returns why the value is invalid, as text that follows the name of the option, or nullopt.
std::optional<std::string> check_option_value(const pugi::xml_node& parameter,
                                              const std::string& value) {
  const std::string name = parameter.attribute("name").value();
  if (const auto problem = check_fence_option(name, value)) return render(*problem);
  const auto content = parameter.child("content");
  const std::string_view type = content.attribute("type").value();
  // `method` only affects the `reboot` action. clusterd never uses that, because it must see "off".
  if (name == "method" && value == "cycle") {
    return "must be onoff: clusterd powers the host off, verifies that, and then powers it on";
  }
  static const std::set<std::string> kBooleans{"0", "1", "true", "false", "on", "off", "yes", "no"};
  if (type == "boolean" && !kBooleans.contains(lower_ascii(value))) {
    return "must be a boolean: 1 or 0";
  }
  if ((type == "integer" || type == "second") && !is_whole_number(value)) {
    return "must be a whole number";
  }
  if (type != "select") return std::nullopt;
  std::string choices;
  for (const auto& option : content.children("option")) {
    const std::string choice = option.attribute("value").value();
    if (choice == value) return std::nullopt;
    add_to_list(choices, choice);
  }
  return "must be one of " + choices;
}

// Returns whether "off" from the agent means that the host has no power. Agents that only cut off
// storage or the network have automatic="1" on their "on" action. The agents in kOthers lack that
// mark, but rely on the host itself, on a ping or on OpenStack instead of a power switch.
bool switches_power(const std::string& agent, const pugi::xml_node& actions) {
  static const std::set<std::string> kOthers{"fence_crosslink", "fence_evacuate",
                                             "fence_heuristics_ping", "fence_kdump", "fence_sbd"};
  const auto on = actions.find_child_by_attribute("action", "name", "on");
  return !on.attribute("automatic").as_bool() && !kOthers.contains(agent);
}

class OptionCheck {
 public:
  OptionCheck(const std::string& path, const FenceDevice& device, const Places& places,
              ConfigErrors& errors)
      : path_(path), device_(device), places_(places), errors_(errors) {}

  void run(const pugi::xml_node& parameters) {
    for (const auto& parameter : parameters.children("parameter")) {
      known_.emplace(parameter.attribute("name").value(), parameter);
    }
    for (const auto& [name, value] : device_.options) {
      if (!is_known("options", name)) continue;
      if (const auto problem = check_option_value(known_.at(name), value)) {
        fail("options." + name, fmt::format("{} of {} {}", name, device_.agent, *problem));
      }
    }
    for (const auto& [name, file] : device_.secrets) is_known("secrets", name);
    for (const auto& [name, parameter] : known_) {
      const bool needed =
          parameter.attribute("required").as_bool() && !parameter.attribute("deprecated").as_bool();
      if (needed && !is_given(name, parameter)) {
        fail("options", fmt::format("{} requires the option {}", device_.agent, name));
      }
    }
    check_waits();
  }

 private:
  // An agent that is killed during its delay has not powered the host off, or cannot report it. The
  // `status` action has no delay, so monitoring would not reveal the problem before a real failure.
  void check_waits() {
    std::int64_t waits = 0;
    for (const char* name : {"delay", "power_wait"}) {
      const auto declared = device_.options.find(name);
      const auto known = known_.find(name);
      std::string value;
      if (known != known_.end())
        value = known->second.child("content").attribute("default").value();
      if (declared != device_.options.end()) value = declared->second;
      if (is_whole_number(value)) waits += std::stoll(value);
    }
    if (waits < std::chrono::ceil<std::chrono::seconds>(device_.timeout).count()) return;
    fail("timeout", fmt::format("{} waits {} s in each `off` action (delay and power_wait), so it "
                                "would be killed before it finishes. Increase the timeout",
                                device_.agent, waits));
  }

  void fail(const std::string& where, const std::string& message) {
    const std::string path = path_ + "." + where;
    // The message can contain untrusted names and values from the agent's metadata.
    errors_.push_back({find_place(places_, path).value_or(Place{}),
                       sanitize_text(path + ": " + message, limits::kDetail)});
  }

  bool is_known(const std::string& section, const std::string& name) {
    if (known_.contains(name)) return true;
    fail(section + "." + name,
         fmt::format("{0} has no option {1}. Run `{0} -h` to list its options", device_.agent,
                     name));
    return false;
  }

  bool given(const std::string& name) const {
    return device_.options.contains(name) || device_.secrets.contains(name);
  }

  // clusterd sets the action itself. An option can be given under its old or its new name.
  bool is_given(const std::string& name, const pugi::xml_node& parameter) const {
    const std::string older = parameter.attribute("obsoletes").value();
    if (name == "action" || given(name) || (!older.empty() && given(older))) return true;
    return std::any_of(known_.begin(), known_.end(), [&](const auto& other) {
      return name == other.second.attribute("obsoletes").value() && given(other.first);
    });
  }

  const std::string& path_;
  const FenceDevice& device_;
  const Places& places_;
  ConfigErrors& errors_;
  std::map<std::string, pugi::xml_node> known_;
};

bool load_agent_metadata(pugi::xml_document& document, const std::string& metadata) {
  constexpr std::string_view kEnd = "</resource-agent>";
  const auto begin = metadata.find("<resource-agent");
  const auto end = metadata.rfind(kEnd);
  const bool framed = begin != std::string::npos && end != std::string::npos && begin < end;
  return framed && document.load_buffer(metadata.data() + begin, end + kEnd.size() - begin);
}

}  // namespace

std::map<std::string, std::set<std::string>> list_agent_options(const std::string& metadata) {
  std::map<std::string, std::set<std::string>> options;
  pugi::xml_document document;
  if (!load_agent_metadata(document, metadata)) return options;
  const auto parameters = document.document_element().child("parameters");
  for (const auto& parameter : parameters.children("parameter")) {
    auto& values = options[parameter.attribute("name").value()];
    for (const auto& option : parameter.child("content").children("option")) {
      values.insert(option.attribute("value").value());
    }
  }
  return options;
}

void check_agent_options(const std::string& path, const FenceDevice& device,
                         const std::string& metadata, const Places& places, ConfigErrors& errors) {
  const auto fail = [&](const std::string& why) {
    errors.push_back({find_place(places, path + ".agent").value_or(Place{}), path + ": " + why});
  };
  pugi::xml_document document;
  if (!load_agent_metadata(document, metadata)) {
    return fail(fmt::format("{0} returned invalid metadata. Check the output of `{0} -o metadata`",
                            device.agent));
  }
  const auto agent = document.document_element();
  if (!switches_power(device.agent, agent.child("actions"))) {
    return fail(
        fmt::format("{} does not power a host off, so it cannot confirm that a node is dead. "
                    "Use an agent for the BMC, the PDU or the hypervisor",
                    device.agent));
  }
  OptionCheck(path, device, places, errors).run(agent.child("parameters"));
}

}  // namespace clusterd::config
