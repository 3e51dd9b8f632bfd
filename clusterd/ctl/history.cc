// `clusterctl history`.
#include <algorithm>
#include <chrono>

#include "clusterd/base/rfc3339.h"
#include "clusterd/model/config/quantity.h"
#include "clusterd/ctl/command.h"
#include "clusterd/ctl/format.h"
#include "clusterd/notices/ctl_operator.h"

namespace clusterd::ctl {
namespace {

// Parses a time, or a duration that is counted back from now. Returns nullopt for other text.
std::optional<ClusterTime> parse_time_or_age(const std::string& text) {
  const auto age = parse_quantity(text, schema::Kind::duration);
  if (!age) return parse_time(text);
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  const auto now_ms = static_cast<std::uint64_t>(std::chrono::duration_cast<Duration>(now).count());
  return ClusterTime{static_cast<std::int64_t>(now_ms - std::min(*age, now_ms))};
}

// If `query.newest` is 0, this requests further pages until it has all matching events.
int print_history(const Options& options, GetHistory query) {
  Json events = Json::array();
  bool more = false;
  do {
    const ControlReply reply = send_request(options, query);
    if (reply.code != ReplyCode::done) return finish(options, reply);
    const Json page = Json::parse(reply.payload);
    for (const Json& event : page.at("events")) events.push_back(event);
    more = page.at("more").get<bool>();
    if (!events.empty()) query.after_sequence = events.back().at("sequence").get<std::uint64_t>();
  } while (query.newest == 0 && more);
  if (options.json) {
    print_json({{"events", std::move(events)}, {"more", more}});
  } else {
    print_text(format_events(events));
  }
  return 0;
}

}  // namespace

Commands history_commands() {
  static GetHistory query;
  static std::optional<std::uint64_t> after;
  static std::optional<std::uint64_t> newest;
  static std::string since;
  static std::string until;
  const auto history = [](const Options& options) {
    for (const auto& [text, time] : {std::pair(since, &query.since), {until, &query.until}}) {
      *time = parse_time_or_age(text);
      if (*time || text.empty()) continue;
      return finish(options, {ReplyCode::usage, {notice::ctl_history_time_invalid(text)}});
    }
    query.after_sequence = after.value_or(0);
    query.newest = after ? 0 : newest.value_or(GetHistory::kMaxEvents);
    return print_history(options, query);
  };
  return {
      {"history",
       "Show the event history of the cluster",
       {{"--after", &after, "Show all events after this sequence number (0: the whole history)"},
        {.name = "--newest",
         .target = &newest,
         .help = "Show only this many of the newest events",
         .max = GetHistory::kMaxEvents,
         .excludes = {"--after"}},
        {"--since", &since,
         "Show events from this time on, such as 2026-12-17T03:00:00Z or 1h (ago)"},
        {"--until", &until, "Show events up to this time"},
        {"--vm", &query.vm, "Show only the events of this VM"},
        {"--node", &query.node, "Show only the events of this node"}},
       history}};
}

}  // namespace clusterd::ctl
