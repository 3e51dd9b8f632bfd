// clusterctl, the command line client. Parses the arguments and runs one command (command.h).
#include <fmt/core.h>
#include <unistd.h>

#include <CLI/CLI.hpp>

#include "clusterd/base/overloaded.h"
#include "clusterd/base/rfc3339.h"
#include "clusterd/base/spelling.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/cluster/credentials.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/outdated_note.h"
#include "clusterd/ctl/core/remote.h"
#include "clusterd/ctl/drill/drill.h"
#include "clusterd/ctl/import/import.h"
#include "clusterd/ctl/mirror/mirror_commands.h"
#include "clusterd/ctl/status/alarm.h"
#include "clusterd/ctl/status/audit.h"
#include "clusterd/ctl/status/health_check.h"
#include "clusterd/ctl/status/node_bundle.h"
#include "clusterd/ctl/storage/storage_commands.h"
#include "clusterd/ctl/update/update.h"
#include "clusterd/ctl/vm/vm_batch.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/scripting.h"

namespace clusterd::ctl {
namespace {

constexpr const char* kOtherCommands = "Other commands";

Commands version_commands() {
  return {{"version", "Print the version of clusterctl", {}, [](const Options& options) {
             return finish(options, {ReplyCode::done, {notice::ctl_version(CLUSTERD_VERSION)}});
           }}};
}

// Returns the commands below their headings in the help. packaging/ recognizes a heading by its
// ending, "commands".
std::vector<std::pair<std::string, Commands>> all_commands() {
  std::vector<std::pair<std::string, Commands>> groups;
  const auto group = [&](const char* heading, std::initializer_list<Commands (*)()> definitions) {
    Commands& members = groups.emplace_back(heading, Commands()).second;
    for (const auto define : definitions) {
      for (Command& command : define()) members.push_back(std::move(command));
    }
  };
  group("Status commands",
        {status_commands, alarm_commands, history_commands, failover_commands, health_commands});
  group("VM and node commands", {vm_commands, node_commands, storage_commands, mirror_commands,
                                 task_commands, wait_commands});
  group("Configuration commands",
        {apply_commands, edit_commands, export_commands, discover_commands, import_commands});
  group("Placement commands", {plan_commands, rebalance_commands});
  group("Backup and disaster recovery commands", {backup_commands, site_commands});
  group("Cluster commands", {cluster_commands});
  group("Access commands", {credential_commands, audit_commands});
  group("Troubleshooting commands",
        {doctor_commands, drill_commands, fence_test_commands, support_bundle_commands});
  group(kOtherCommands, {version_commands});
  return groups;
}

// The first help screen has only these commands, below these headings. `help --all` has all.
const std::map<std::string, std::set<std::string>> kEverydayCommands{
    {"Status commands", {"status", "alarm", "explain", "history", "failover", "doctor"}},
    {"VM and node commands", {"vm", "node", "storage", "task", "backup"}},
    {"Configuration commands", {"apply", "edit", "what-if", "cluster"}}};

// CLI11 omits a command without a heading from the help, but still accepts it.
void hide_rare_commands(CLI::App& root) {
  for (CLI::App* command : root.get_subcommands({})) {
    command->group("");
    for (const auto& [heading, names] : kEverydayCommands) {
      if (names.contains(command->get_name())) command->group(heading);
    }
  }
  root.footer(
      "Run `clusterctl help --all` for the other commands, and `clusterctl help COMMAND` for the\n"
      "arguments of one.");
}

// An unset variable in a script must not select a default, such as this node or all VMs.
std::string check_not_empty(const std::string& value) {
  return value.empty() ? "the value is empty" : "";
}

void add_argument(CLI::App& app, const Argument& argument) {
  const std::string name =
      argument.name + (argument.positional.empty() ? "" : "," + argument.positional);
  const std::string& help = argument.help;
  const auto add_number = [&](std::optional<std::uint64_t>* target) {
    const auto store = [target](const std::uint64_t& number) { *target = number; };
    return app.add_option_function<std::uint64_t>(name, store, help);
  };
  const auto add_time = [&](std::optional<ClusterTime>* target) {
    const auto store = [target, name](const std::string& text) {
      *target = parse_time(text);
      if (!*target) throw CLI::ValidationError(name, "expected a time like 2026-12-17T03:00:00Z");
    };
    return app.add_option_function<std::string>(name, store, help);
  };
  CLI::Option* option =
      std::visit(overloaded{[&](bool* target) { return app.add_flag(name, *target, help); },
                            [&](auto* target) { return app.add_option(name, *target, help); },
                            add_number, add_time},
                 argument.target);
  option->required(argument.required);
  if (!std::holds_alternative<bool*>(argument.target) && name != "--reason" && name != "program") {
    option->check(check_not_empty);
  }
  if (!argument.choices.empty()) {
    const auto normalize = [](const std::string& value) { return lower_ascii(trimmed(value)); };
    option->transform(CLI::IsMember(argument.choices, normalize));
  }
  if (argument.max != 0) option->check(CLI::Range(std::uint64_t{1}, argument.max));
  if (!argument.needs.empty()) option->needs(argument.needs);
  for (const std::string& other : argument.excludes) option->excludes(other);
}

// Parsing sets `selected` to the command that the user has named.
void add_commands(CLI::App& parent, const std::string& heading, const Commands& commands,
                  const Command*& selected) {
  parent.require_subcommand(1);
  for (const Command& command : commands) {
    CLI::App* app = parent.add_subcommand(command.name, command.help)->group(heading);
    for (const Argument& argument : command.arguments) add_argument(*app, argument);
    if (command.subcommands.empty()) {
      app->callback([&selected, &command] { selected = &command; });
    } else {
      add_commands(*app, "Subcommands", command.subcommands, selected);
      if (!command.run) continue;
      app->require_subcommand(0, 1)->callback([&selected, &command] {
        if (selected == nullptr) selected = &command;  // the callback of a subcommand runs first
      });
    }
  }
}

// Returns whether the words may have a selector, or may ask for the help.
bool may_omit_vm(const std::vector<std::string>& words) {
  for (const std::string& word : words) {
    if (word == "--") break;
    if (word == "help" || word == "--help" || word.starts_with("--selector")) return true;
    const bool is_short = word.starts_with('-') && !word.starts_with("--");
    if (is_short && word.find_first_of("lh") != std::string::npos) return true;
  }
  return false;
}

// Requires the arguments that a selector would make optional. A repeatable option leaves the last
// words only to required arguments, as in `vm resize --disk vda=50GiB web`.
void require_vm_arguments(CLI::App& parent, const Commands& commands) {
  for (const Command& command : commands) {
    CLI::App* app = parent.get_subcommand(command.name);
    for (const std::string& name : command.vm.required) app->get_option(name)->required();
    require_vm_arguments(*app, command.subcommands);
  }
}

// Returns the words that invoke the command, such as "clusterctl vm start".
std::string invocation(const CLI::App& app) {
  return (app.get_parent() == nullptr ? "" : invocation(*app.get_parent()) + " ") + app.get_name();
}

// Commands that users of other tools try, and their equivalents. The nearest spelling would
// mislead, as `get` does for `vm set`.
constexpr std::pair<std::string_view, std::string_view> kEquivalentCommands[] = {
    {"clusterctl top", "clusterctl status --watch"},
    {"clusterctl watch", "clusterctl status --watch"},
    {"clusterctl events", "clusterctl history"},
    {"clusterctl logs", "clusterctl history"},
    {"clusterctl vm set", "clusterctl edit vm NAME"},
    {"clusterctl vm delete", "clusterctl delete"},
    {"clusterctl vm rollback", "clusterctl vm snapshot revert"},
    {"clusterctl vm config", "clusterctl vm export"},
    {"clusterctl vm status", "clusterctl vm show"},
    {"clusterctl vm shutdown", "clusterctl vm stop"},
    {"clusterctl vm reboot", "clusterctl vm restart"},
    {"clusterctl node show", "clusterctl get node"},
    {"clusterctl token delete", "clusterctl token revoke"},
    {"clusterctl user delete", "clusterctl user revoke"},
};

// Returns whether the command only prints something. A command that is not listed here counts as
// one that changes the cluster, so a new one is safe by default.
bool only_prints(const CLI::App& command) {
  static const std::set<std::string> kVerbs{"list", "show", "status", "history", "diff"};
  static const std::set<std::string> kCommands{
      "audit",   "config check", "config schema", "doctor",          "get",
      "health",  "help",         "plan",          "site check",      "site points",
      "storage", "version",      "vm export",     "storage volumes", "what-if"};
  const std::string words = invocation(command);
  const bool prints_its_help = command.get_require_subcommand_min() > 0;
  return prints_its_help || kVerbs.contains(command.get_name()) ||
         kCommands.contains(words.substr(words.find(' ') + 1));
}

// Returns the commands that `word` resembles most. It searches the subcommands of `parent`, then
// theirs, as for `drain`, and then the commands beside `parent`, as for `vm wait`. A command that
// changes something is returned only if `word` is its exact name
// (docs/design/interfaces.md#output).
std::vector<std::string> similar_commands(const CLI::App& parent, const std::string& word) {
  for (const auto& [tried, equivalent] : kEquivalentCommands) {
    if (tried == invocation(parent) + " " + word) return {std::string(equivalent)};
  }
  std::map<std::pair<std::size_t, int>, std::vector<std::string>> found;  // by distance and rank
  const auto search = [&](const CLI::App& app, int rank) {
    for (const CLI::App* command : app.get_subcommands({})) {
      const std::string& name = command->get_name();
      const bool shortened = word.size() >= 3 && name != word && name.starts_with(word);
      const auto distance = shortened ? std::optional<std::size_t>(1) : typing_errors(word, name);
      if (!distance || (*distance > 0 && !only_prints(*command))) continue;
      found[{*distance, rank}].push_back(invocation(*command));
    }
  };
  search(parent, 0);
  for (const CLI::App* inner : parent.get_subcommands({})) search(*inner, 1);
  if (parent.get_parent() != nullptr) search(*parent.get_parent(), 2);
  return found.empty() ? std::vector<std::string>() : found.begin()->second;
}

ControlReply unknown_command(const CLI::App& parent, const std::string& word) {
  const char* list = parent.get_parent() == nullptr ? " help --all" : " --help";
  ControlReply reply{ReplyCode::usage,
                     {notice::ctl_help_unknown_command(word, invocation(parent) + list)}};
  if (const auto similar = similar_commands(parent, word); !similar.empty()) {
    reply.notices.push_back(notice::ctl_similar_commands(similar));
  }
  return reply;
}

void print_help(const CLI::App& app) {
  print_text(app.get_formatter()->make_help(&app, invocation(app), CLI::AppFormatMode::Normal));
}

// Prints the help of the command that the words of `path` name, and returns the exit code.
int print_command_help(const Options& options, const CLI::App& root,
                       const std::vector<std::string>& path) {
  const CLI::App* app = &root;
  for (const std::string& word : path) {
    const auto found =
        app->get_subcommands([&](const CLI::App* inner) { return inner->get_name() == word; });
    if (found.empty()) return finish(options, unknown_command(*app, word));
    app = found.front();
  }
  print_help(*app);
  return 0;
}

int report_parse_error(const CLI::App& app, const CLI::ParseError& error,
                       const std::vector<std::string>& arguments) {
  if (error.get_exit_code() == 0) return app.exit(error);
  // The parser may have stopped before it reached --json.
  const Options options{.json = std::ranges::count(arguments, "--json") != 0};
  const CLI::App* last = &app;
  while (!last->get_subcommands().empty()) last = last->get_subcommands().front();
  const bool incomplete = dynamic_cast<const CLI::RequiredError*>(&error) != nullptr;
  const bool lacks_command = incomplete && last->get_require_subcommand_min() > 0;
  const auto unknown = app.remaining(true);
  if (lacks_command && unknown.empty() && !options.json) {
    print_help(*last);
    return exit_code(ReplyCode::usage);
  }
  std::string cause = error.what();
  // For a mistyped word, CLI11 would only report what is missing as a result.
  if (incomplete && !unknown.empty()) cause = fmt::format("Unknown argument '{}'", unknown.front());
  ControlReply reply{ReplyCode::usage,
                     {notice::ctl_usage_invalid(cause),
                      notice::ctl_usage_invalid("Run with --help for more information.")}};
  // The parser skips an unknown word, so in `strat vm` it has found the command `vm`.
  if (!unknown.empty() && !unknown.front().starts_with('-')) {
    const CLI::App* parent = &app;
    for (const std::string& word : arguments) {
      if (word == unknown.front() || parent == last) break;
      const CLI::App* next = parent->get_subcommands().front();
      if (word == next->get_name()) parent = next;
    }
    if (parent->get_require_subcommand_min() > 0) {
      reply = unknown_command(*parent, unknown.front());
      reply.notices.front() = notice::ctl_usage_invalid(render(reply.notices.front()));
    }
  }
  const int code = finish(options, reply);
  return app.got_subcommand("health") ? static_cast<int>(PluginStatus::unknown) : code;
}

// Returns the names of the parsed command and its parents, such as "vm start".
std::string parsed_path(const CLI::App& app) {
  std::string path;
  for (const CLI::App* at = &app; !at->get_subcommands().empty();) {
    at = at->get_subcommands().front();
    add_to_list(path, at->get_name(), " ");
  }
  return path;
}

int run(int argc, char** argv) {
  const std::vector<std::string> arguments(argv + std::min(argc, 1), argv + argc);
  if (const auto served = serve_remote_call(arguments)) return *served;
  if (const auto served = serve_bundle_call(arguments, CLUSTERD_VERSION)) return *served;
  Options options;
  std::int64_t timeout_s = options.timeout.count() / 1000;
  CLI::App app{"Manage a clusterd high-availability cluster of virtual machines", "clusterctl"};
  app.fallthrough();
  app.set_version_flag("--version", "clusterctl " CLUSTERD_VERSION);
  app.add_flag("--json", options.json, "Print JSON instead of text");
  app.add_flag("-y,--yes", options.yes,
               "Answer yes to prompts. Declaring a node or a site dead still needs its name");
  app.add_flag("-q,--quiet", options.quiet, "Do not report progress");
  app.add_flag("-v,--verbose", options.verbose, "Also print internal details and passed checks");
  app.add_option("--host", options.host, "Run the command against this [USER@]HOST over ssh")
      ->check(check_not_empty);
  const CLI::Option* on_host = app.add_flag(kOnHostOption)->group("");
  app.add_option("--run-dir", options.run_dir, "Directory of the daemon's control sockets");
  app.add_option("--timeout", timeout_s, "Seconds to wait for the result of a command")
      ->transform(
          CLI::AsNumberWithUnit(std::map<std::string, int>{{"s", 1}, {"m", 60}, {"h", 3600}})
              .description(""))
      ->check(CLI::Range(1, 86400));
  const auto groups = all_commands();
  const Command* selected = nullptr;
  for (const auto& [heading, commands] : groups) add_commands(app, heading, commands, selected);
  if (!may_omit_vm(arguments)) {
    for (const auto& group : groups) require_vm_arguments(app, group.second);
  }
  std::vector<std::string> topic;
  bool lists_all = false;
  const Command help{.run = [&](const Options& set) {
    if (!lists_all) hide_rare_commands(app);
    return print_command_help(set, app, topic);
  }};
  CLI::App* help_app = app.add_subcommand("help", "Show the arguments and options of a command")
                           ->group(kOtherCommands)
                           ->callback([&] { selected = &help; });
  help_app->add_option("command", topic, "The command, such as `vm start`");
  help_app->add_flag("--all", lists_all, "List all commands, and not only the everyday ones");
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    hide_rare_commands(app);
    return report_parse_error(app, error, arguments);
  }
  options.terminal = isatty(STDOUT_FILENO) == 1;
  options.timeout = Duration(timeout_s * 1000);
  if (app.count("--timeout") == 0 && parsed_path(app) == "cluster update") {
    options.timeout = kUpdateStepTimeout;
  }
  if (on_host->count() != 0) options.host.clear();
  try {
    watch_for_outdated(options.host);
    const std::string path = parsed_path(app);
    // The audit trail must name the VM, so a selector is resolved first.
    const auto run_once = [&](const Options& set) {
      return set.host.empty() ? run_audited(set, *selected, path) : selected->run(set);
    };
    Command command = *selected;
    command.run = [&](const Options& set) { return run_for_vms(set, *selected, run_once); };
    const int code = options.host.empty() ? command.run(options)
                                          : run_against_host(options, command, path, arguments);
    print_outdated_note();
    return code;
  } catch (const Json::exception&) {
    // The commands parse replies and read their keys without checks of their own.
    return reject(options, notice::ctl_reply_unreadable());
  } catch (const std::exception& error) {
    return finish(options, {ReplyCode::unknown, {notice::ctl_command_aborted(error.what())}});
  }
}

}  // namespace
}  // namespace clusterd::ctl

int main(int argc, char** argv) {
  return clusterd::ctl::run(argc, argv);
}
