// `clusterctl history`.
#include "clusterd/ctl/command.h"
#include "clusterd/ctl/format.h"

namespace clusterd::ctl {
namespace {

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
  const auto history = [](const Options& options) {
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
        {"--since", &query.since, "Show events from this time on, such as 2026-12-17T03:00:00Z"},
        {"--until", &query.until, "Show events up to this time"},
        {"--vm", &query.vm, "Show only the events of this VM"},
        {"--node", &query.node, "Show only the events of this node"}},
       history}};
}

}  // namespace clusterd::ctl
