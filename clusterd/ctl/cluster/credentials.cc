#include "clusterd/ctl/cluster/credentials.h"

#include <unistd.h>

#include <iostream>

#include "clusterd/adapters/credentials/hashes.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/selection.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/model/api/password.h"
#include "clusterd/model/api/permission.h"
#include "clusterd/model/config/quantity.h"
#include "clusterd/notices/access.h"
#include "clusterd/os/wall_clock.h"

namespace clusterd::ctl {
namespace {

// The limits are lists, so that an unset shell variable is an error instead of no limit.
struct CredentialArguments {
  std::string name;
  std::string role;
  std::vector<std::string> selectors;
  std::vector<std::string> lifetimes;
};

// Sets the role and the expiry. Returns the notice for an invalid argument.
std::optional<Notice> read_credential_limits(const CredentialArguments& given, Credential& into) {
  constexpr auto kRoles = yaml_values(Role{});
  into.binding.role = static_cast<Role>(std::ranges::find(kRoles, given.role) - kRoles.begin());
  for (const std::string& text : given.selectors) {
    const auto terms = parse_selector(text);
    if (!terms) return notice::access_selector_invalid(text);
    for (const SelectorTerm& term : *terms) {
      // `!=` would also select every future VM that lacks the label.
      if (term.negated) return notice::access_selector_invalid(text);
      into.binding.vm_selector[term.key].insert(term.value);
    }
  }
  for (const std::string& text : given.lifetimes) {
    const std::uint64_t ms = parse_quantity(text, schema::Kind::duration).value_or(0);
    const ClusterTime now = wall_now();
    if (ms == 0 || ms > static_cast<std::uint64_t>(limits::kLatest.ms - now.ms)) {
      return notice::credential_lifetime_invalid(text);
    }
    into.expires = now + Duration(ms);
  }
  return check_binding(into.binding);
}

std::variant<std::string, Notice> read_new_password() {
  const auto ask = [](const char* question) {
    const char* typed = ::getpass(question);
    return std::string(typed == nullptr ? "" : typed);
  };
  std::string password;
  if (::isatty(STDIN_FILENO) == 1) {
    password = ask("Password: ");
    if (ask("Repeat the password: ") != password) return notice::credential_passwords_differ();
  } else {
    std::getline(std::cin, password);
  }
  if (auto problem = check_new_password(password)) return *problem;
  return password;
}

int create_web_user(const Options& options, CredentialCommand request) {
  const auto password = read_new_password();
  if (const auto* problem = std::get_if<Notice>(&password)) return reject(options, *problem);
  const auto hash = credentials::hash_password(std::get<std::string>(password));
  if (!hash) return reject(options, notice::credential_hash_failed(hash.error().message));
  request.credential.hash = hash.value();
  return run_command(options, request);
}

// Standard output receives only the token, so that it can be redirected to a file.
int create_api_token(const Options& options, CredentialCommand request) {
  const auto token = credentials::make_token();
  const auto hash = token ? credentials::hash_token(token.value()) : token;
  if (!hash) return reject(options, notice::credential_hash_failed(hash.error().message));
  request.credential.hash = hash.value();
  const ControlReply reply = send_request(options, request);
  if (reply.code != ReplyCode::done) return finish(options, reply);
  if (options.json) return finish(options, reply, {{"token", token.value()}});
  for (const Notice& line : reply.notices) print_error(render(line));
  print_error(render(notice::credential_shown_once()));
  print_text(token.value() + "\n");
  return 0;
}

std::string format_credentials(const Json& list, const std::string& noun) {
  Table table({"NAME", "ROLE", "VMS", "EXPIRES", "CREATED", "BY"});
  for (const Json& one : list.at("credentials")) {
    std::string vms;
    for (const auto& label : one.at("vm_selector").items()) {
      for (const Json& value : label.value()) {
        add_to_list(vms, label.key() + "=" + value.get<std::string>(), ",");
      }
    }
    table.add({field(one, "name"), field(one, "role"), vms.empty() ? "all" : vms,
               one.at("expired").get<bool>() ? "expired" : or_dash(field(one, "expires")),
               field(one, "created"), field(one, "created_by")});
  }
  return table.empty() ? "No " + noun + "s\n" : table.str();
}

Command credential_command(CredentialKind kind, const char* help, const char* create_help) {
  static CredentialArguments given;
  constexpr auto kRoles = yaml_values(Role{});
  const std::string noun(yaml_value(kind));
  const Argument name{"name", &given.name, "Name of the " + noun, true};
  const auto create = [kind](const Options& options) {
    CredentialCommand request{given.name, {kind}};
    if (const auto problem = read_credential_limits(given, request.credential)) {
      return finish(options, {ReplyCode::usage, {*problem}});
    }
    return (kind == CredentialKind::token ? create_api_token : create_web_user)(options, request);
  };
  const auto list = [kind, noun](const Options& options) {
    return run_query(options, GetCredentials{kind},
                     [&](const Json& json) { return format_credentials(json, noun); });
  };
  const auto revoke = [kind](const Options& options) {
    return run_command(options, CredentialCommand{given.name, {kind}, true});
  };
  const std::vector<Argument> arguments{
      name,
      {"--role", &given.role, "Role of the " + noun, true,
       std::vector<std::string>(kRoles.begin(), kRoles.end())},
      {"-l,--selector", &given.selectors,
       "Limit an operator to VMs with labels, such as team=shop"},
      {"--expires", &given.lifetimes, "Lifetime, such as 90d (default: unlimited)"}};
  const Commands subcommands{{"create", create_help, arguments, create},
                             {"list", "List the " + noun + "s and their roles", {}, list},
                             {"revoke", "Revoke a " + noun + " on all nodes", {name}, revoke}};
  return {.name = noun, .help = help, .subcommands = subcommands};
}

}  // namespace

Commands credential_commands() {
  return {credential_command(CredentialKind::token, "Manage the tokens of the HTTP API",
                             "Create a token, and print it once"),
          credential_command(CredentialKind::user, "Manage the users of the web console",
                             "Create a user, with a password from the prompt or standard input")};
}

}  // namespace clusterd::ctl
