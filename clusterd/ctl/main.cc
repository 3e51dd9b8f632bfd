// clusterctl, the command line client. Parses the arguments and runs one command (command.h).
#include <fmt/core.h>
#include <unistd.h>

#include <CLI/CLI.hpp>

#include "clusterd/base/overloaded.h"
#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/cluster/credentials.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/remote.h"
#include "clusterd/ctl/import/import.h"
#include "clusterd/ctl/status/audit.h"
#include "clusterd/ctl/status/health_check.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/scripting.h"

namespace clusterd::ctl {
namespace {

Commands all_commands() {
  Commands all;
  for (const auto define :
       {status_commands,    apply_commands,     export_commands,   plan_commands,
        rebalance_commands, doctor_commands,    discover_commands, history_commands,
        failover_commands,  vm_commands,        backup_commands,   site_commands,
        task_commands,      node_commands,      cluster_commands,  fence_test_commands,
        health_commands,    wait_commands,      edit_commands,     support_bundle_commands,
        import_commands,    audit_commands,    credential_commands}) {
    for (Command& command : define()) all.push_back(std::move(command));
  }
  return all;
}

// An unset variable in a script must not select a default, such as this node or all VMs.
std::string check_not_empty(const std::string& value) {
  return value.empty() ? "the value is empty" : "";
}

void add_argument(CLI::App& app, const Argument& argument) {
  const std::string& name = argument.name;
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
  if (!argument.choices.empty()) option->check(CLI::IsMember(argument.choices));
  if (argument.max != 0) option->check(CLI::Range(std::uint64_t{1}, argument.max));
  if (!argument.needs.empty()) option->needs(argument.needs);
  for (const std::string& other : argument.excludes) option->excludes(other);
}

// Parsing sets `selected` to the command that the user has named.
void add_commands(CLI::App& parent, const Commands& commands, const Command*& selected) {
  parent.require_subcommand(1);
  for (const Command& command : commands) {
    CLI::App* app = parent.add_subcommand(command.name, command.help);
    for (const Argument& argument : command.arguments) add_argument(*app, argument);
    if (command.subcommands.empty()) {
      app->callback([&selected, &command] { selected = &command; });
    } else {
      add_commands(*app, command.subcommands, selected);
    }
  }
}

// Prints the help of the command that the words of `path` name, and returns the exit code.
int print_command_help(const Options& options, const CLI::App& root,
                       const std::vector<std::string>& path) {
  const CLI::App* app = &root;
  std::string usage = root.get_name();
  for (const std::string& word : path) {
    const auto found =
        app->get_subcommands([&](const CLI::App* inner) { return inner->get_name() == word; });
    if (found.empty()) {
      return finish(options, {ReplyCode::usage, {notice::ctl_help_unknown_command(word, usage)}});
    }
    app = found.front();
    usage += " " + word;
  }
  print_text(app->get_formatter()->make_help(app, usage, CLI::AppFormatMode::Normal));
  return 0;
}

int report_parse_error(const CLI::App& app, const CLI::ParseError& error,
                       const std::vector<std::string>& arguments) {
  if (error.get_exit_code() == 0) return app.exit(error);
  std::string text = fmt::format("{}\nRun with --help for more information.", error.what());
  // For a mistyped command, CLI11 would only report that a subcommand is required.
  const auto unknown = app.remaining(true);
  if (dynamic_cast<const CLI::RequiredError*>(&error) != nullptr && !unknown.empty()) {
    text = fmt::format("Unknown command or argument '{}'. Run with --help for a list",
                       unknown.front());
  }
  // The parser may have stopped before it reached --json.
  const Options options{.json = std::ranges::count(arguments, "--json") != 0};
  const int code = finish(options, {ReplyCode::usage, {notice::ctl_usage_invalid(text)}});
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
  Options options;
  std::int64_t timeout_s = options.timeout.count() / 1000;
  CLI::App app{"Manage a clusterd high-availability cluster of virtual machines"};
  app.fallthrough();
  app.set_version_flag("--version", "clusterctl " CLUSTERD_VERSION);
  app.add_flag("--json", options.json, "Print JSON instead of text");
  app.add_option("--host", options.host, "Run the command against this [USER@]HOST over ssh")
      ->check(check_not_empty);
  const CLI::Option* on_host = app.add_flag(kOnHostOption)->group("");
  app.add_option("--run-dir", options.run_dir, "Directory of the daemon's control sockets");
  app.add_option("--timeout", timeout_s, "Seconds to wait for the result of a command")
      ->transform(
          CLI::AsNumberWithUnit(std::map<std::string, int>{{"s", 1}, {"m", 60}, {"h", 3600}})
              .description(""))
      ->check(CLI::Range(1, 86400));
  const Commands commands = all_commands();
  const Command* selected = nullptr;
  add_commands(app, commands, selected);
  std::vector<std::string> topic;
  const Command help{
      .run = [&](const Options& set) { return print_command_help(set, app, topic); }};
  app.add_subcommand("help", "Show the arguments and options of a command")
      ->callback([&] { selected = &help; })
      ->add_option("command", topic, "The command, such as `vm start`");
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    return report_parse_error(app, error, arguments);
  }
  options.terminal = isatty(STDOUT_FILENO) == 1;
  options.timeout = Duration(timeout_s * 1000);
  if (on_host->count() != 0) options.host.clear();
  try {
    if (!options.host.empty()) {
      return run_against_host(options, *selected, parsed_path(app), arguments);
    }
    return run_audited(options, *selected, parsed_path(app));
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
