// clusterctl, the command line client. Parses the arguments and runs one command (command.h).
#include <fmt/core.h>
#include <unistd.h>

#include <CLI/CLI.hpp>

#include "clusterd/base/overloaded.h"
#include "clusterd/base/rfc3339.h"
#include "clusterd/ctl/command.h"
#include "clusterd/ctl/operator_commands.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"

namespace clusterd::ctl {
namespace {

Commands all_commands() {
  Commands all;
  for (const auto define :
       {status_commands, apply_commands, export_commands, plan_commands, rebalance_commands,
        doctor_commands, discover_commands, history_commands, failover_commands, vm_commands,
        backup_commands, site_commands, node_commands, cluster_commands, fence_test_commands}) {
    for (Command& command : define()) all.push_back(std::move(command));
  }
  for (const auto define : {wait_commands, edit_commands, support_bundle_commands}) {
    for (Command& command : define()) all.push_back(std::move(command));
  }
  return all;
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
  CLI::Option* option = std::visit(
      overloaded{[&](bool* target) { return app.add_flag(name, *target, help); },
                 [&](std::string* target) { return app.add_option(name, *target, help); },
                 [&](std::set<std::string>* target) { return app.add_option(name, *target, help); },
                 add_number, add_time},
      argument.target);
  option->required(argument.required);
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

int report_parse_error(const CLI::App& app, const CLI::ParseError& error) {
  // For a mistyped command, CLI11 would only report that a subcommand is required.
  const auto unknown = app.remaining(true);
  if (dynamic_cast<const CLI::RequiredError*>(&error) != nullptr && !unknown.empty()) {
    print_error(fmt::format("Unknown command or argument '{}'. Run with --help for a list",
                            unknown.front()));
    return exit_code(ReplyCode::usage);
  }
  return app.exit(error) == 0 ? 0 : exit_code(ReplyCode::usage);
}

int run(int argc, char** argv) {
  Options options;
  std::int64_t timeout_s = options.timeout.count() / 1000;
  CLI::App app{"Manage a clusterd high-availability cluster of virtual machines"};
  app.fallthrough();
  app.set_version_flag("--version", "clusterctl " CLUSTERD_VERSION);
  app.add_flag("--json", options.json, "Print JSON instead of text");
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
    return report_parse_error(app, error);
  }
  options.terminal = isatty(STDOUT_FILENO) == 1;
  options.timeout = Duration(timeout_s * 1000);
  try {
    return selected->run(options);
  } catch (const Json::exception&) {
    // The commands parse replies and read their keys without checks of their own.
    return reject(options, notice::ctl_reply_unreadable());
  }
}

}  // namespace
}  // namespace clusterd::ctl

int main(int argc, char** argv) {
  return clusterd::ctl::run(argc, argv);
}
