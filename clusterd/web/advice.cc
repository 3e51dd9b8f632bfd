#include "clusterd/web/advice.h"

#include <algorithm>
#include <cctype>

#include "clusterd/base/text.h"
#include "clusterd/notices/alarms.h"
#include "clusterd/web/assets.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxExpandedAlarms = 8;
constexpr std::size_t kMaxListedAlarms = 200;

std::string command_with(std::string command, const Json& arguments) {
  for (std::size_t open = 0; (open = command.find('{')) != command.npos;) {
    const std::size_t length = command.find('}') - open + 1;
    std::string word = command.substr(open + 1, length - 2);
    const Json value = arguments.value(word, Json());
    if (value.is_string() && is_name(value.get_ref<const std::string&>())) {
      word = value.get<std::string>();
    } else {
      for (char& letter : word) letter = static_cast<char>(std::toupper(letter));
    }
    command.replace(open, length, word);
  }
  return command;
}

constexpr std::string_view kLinkBegin = "<a href=\"";

// Returns the path of the link that begins at `at`, without its fragment.
std::string link_path(std::string_view html, std::size_t at) {
  const std::size_t target = at + kLinkBegin.size();
  return std::string(html.substr(target, html.find_first_of("\"#", target) - target));
}

// Returns the page that has a section for `alert`, or an empty string. The index links to all
// pages. The URL has no fragment, so `autofocus` makes the browser scroll to the section.
std::string page_of_alert(const std::string& alert) {
  if (!alert.starts_with("Clusterd")) return "";
  const std::string_view index = asset("runbook-README.html");
  for (std::size_t at = 0; (at = index.find(kLinkBegin, at)) != index.npos; ++at) {
    const std::string path = link_path(index, at);
    const std::string_view page = asset("runbook-" + path.substr(0, path.rfind('.')) + ".html");
    const std::size_t heading = page.find(">" + alert + "</h2>");
    if (heading == page.npos) continue;
    return std::string(page).insert(heading, R"( tabindex="-1" autofocus)");
  }
  return "";
}

}  // namespace

Json advice_view(std::string_view code, const Json& arguments) {
  const AlarmType* type = find_alarm_type(code);
  if (type == nullptr) return nullptr;
  return {{"runbook", std::string("Clusterd") + type->runbook},
          {"when", type->when},
          {"command", command_with(type->command, arguments)}};
}

Json alarms_view(const Json& alarms) {
  if (alarms.empty()) return nullptr;
  Json expanded = Json::array();
  Json collapsed = Json::array();
  const std::size_t listed = std::min(alarms.size(), kMaxListedAlarms);
  for (std::size_t i = 0; i < listed; ++i) {
    const Json& alarm = alarms.at(i);
    const std::string code = alarm.at("code");
    (i < kMaxExpandedAlarms ? expanded : collapsed)
        .push_back({{"code", code},
                    {"message", alarm.at("message")},
                    {"advice", advice_view(code, alarm.at("args"))}});
  }
  return {{"expanded_alarms", expanded},
          {"collapsed_alarms", collapsed},
          {"collapsed_count", collapsed.empty() ? Json() : Json(collapsed.size())},
          {"omitted_alarms", listed == alarms.size() ? Json() : Json(alarms.size() - listed)}};
}

Json alarms_about(const Json& status, const std::string& key, const std::string& name) {
  Json found = Json::array();
  for (const Json& alarm : status.at("alarms")) {
    const Json& arguments = alarm.at("args");
    // The alarm about a task calls its VM `subject`.
    if (arguments.value(key, Json()) == name ||
        (key == "vm" && arguments.value("subject", Json()) == name)) {
      found.push_back(alarm);
    }
  }
  return found;
}

std::string runbook_html(const std::string& name) {
  constexpr std::string_view kEnd = "</a>";
  std::string html(asset("runbook-" + name + ".html"));
  if (html.empty()) html = page_of_alert(name);
  for (std::size_t at = 0; (at = html.find(kLinkBegin, at)) != html.npos; ++at) {
    const std::string path = link_path(html, at);
    if (path.starts_with("../")) {
      const std::size_t text = html.find('>', at) + 1;
      html.replace(html.find(kEnd, at), kEnd.size(), " (<code>" + path.substr(3) + "</code>)");
      html.erase(at, text - at);
    } else if (path.ends_with(".md")) {
      html.erase(at + kLinkBegin.size() + path.size() - 3, 3);
    }
  }
  return html;
}

}  // namespace clusterd::web
