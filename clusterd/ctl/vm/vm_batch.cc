// Runs a command for several VMs.
#include "clusterd/ctl/vm/vm_batch.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/overloaded.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/model/config/abbreviated_list.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/scripting.h"
#include "clusterd/notices/vm_selectors.h"

namespace clusterd::ctl {
namespace {

// Only one command runs, so all share the storage of --selector.
NameSelection batch_selection;

bool is_positional_argument(const Argument& argument) {
  return !argument.name.starts_with('-');
}

bool has_argument_value(const Argument& argument) {
  return std::visit(overloaded{[](bool* flag) { return *flag; },
                               [](std::optional<std::uint64_t>* one) { return one->has_value(); },
                               [](std::optional<ClusterTime>* one) { return one->has_value(); },
                               [](auto* words) { return !words->empty(); }},
                    argument.target);
}

// Returns null if the command has no such argument.
const Argument* argument_named(const Command& command, const std::string& name) {
  const auto found = std::ranges::find(command.arguments, name, &Argument::name);
  return found == command.arguments.end() ? nullptr : &*found;
}

bool is_argument_given(const Command& command, const std::string& name) {
  const Argument* argument = argument_named(command, name);
  return argument != nullptr && has_argument_value(*argument);
}

void name_the_vm(const Command& command, const std::string& vm) {
  *std::get<std::string*>(argument_named(command, command.vm.name)->target) = vm;
}

std::optional<Notice> check_vm_arguments(const Command& command, bool selects) {
  if (selects) {
    if (const Argument* kind = argument_named(command, "kind")) {
      const std::string& word = *std::get<std::string*>(kind->target);
      if (word != "vm") return notice::ctl_selector_needs_vms(word);
    }
    if (auto problem = shift_past_vm(command)) return problem;
  }
  for (const std::string& name : command.vm.required) {
    const bool names_vm = name == command.vm.name;
    if (is_argument_given(command, name) || (names_vm && selects)) continue;
    return notice::ctl_usage_invalid(name + (names_vm ? " or --selector" : "") + " is required");
  }
  return std::nullopt;
}

}  // namespace

Command with_vm_selector(Command command, VmArgument vm) {
  const auto first = std::ranges::find(command.arguments, vm.name, &Argument::name);
  for (auto one = first; one != command.arguments.end(); ++one) {
    if (is_positional_argument(*one) && std::exchange(one->required, false)) {
      vm.required.push_back(one->name);
    }
  }
  Argument selector = selector_argument(batch_selection);
  selector.excludes.clear();  // the word in the place of the VM may belong to the next argument
  if (vm.only_one) selector.help = "Select exactly one VM by labels instead of its name";
  command.arguments.push_back(std::move(selector));
  command.vm = std::move(vm);
  return command;
}

Command for_each_vm(Command command) {
  VmArgument vm{.name = command.arguments.front().name};
  return with_vm_selector(std::move(command), std::move(vm));
}

Command for_one_vm(Command command) {
  VmArgument vm{.name = command.arguments.front().name, .only_one = true};
  return with_vm_selector(std::move(command), std::move(vm));
}

decltype(VmArgument::take_all) names_into(std::set<std::string>& names) {
  return [&names](const std::vector<VmReport>& vms) {
    for (const VmReport& vm : vms) names.insert(vm.name);
  };
}

std::optional<Notice> shift_past_vm(const Command& command) {
  const auto first = std::ranges::find(command.arguments, command.vm.name, &Argument::name);
  if (!has_argument_value(*first)) return std::nullopt;
  const auto* const text = std::get_if<std::string*>(&first->target);
  if (text == nullptr || !is_positional_argument(*first)) return notice::ctl_selector_with_name();
  std::string word = std::exchange(**text, "");
  for (auto next = first + 1; next != command.arguments.end() && !word.empty(); ++next) {
    if (!is_positional_argument(*next)) continue;
    for (const Argument& option : command.arguments) {
      if (!has_argument_value(option) || std::ranges::count(option.excludes, next->name) == 0) {
        continue;
      }
      return notice::ctl_usage_invalid(option.name + " excludes " + next->name);
    }
    if (const auto* const list = std::get_if<std::vector<std::string>*>(&next->target)) {
      (*list)->insert((*list)->begin(), std::exchange(word, ""));
    } else {
      word.swap(*std::get<std::string*>(next->target));
    }
  }
  if (!word.empty()) return notice::ctl_selector_with_name();
  return std::nullopt;
}

int run_vm_batch(const Options& options, const Command& command, std::set<std::string> vms,
                 const std::function<int(const Options&)>& run) {
  const bool has_headings = !options.json && vms.size() > 1;
  ControlReply total;
  Json results = Json::array();
  while (!vms.empty() && total.code <= ReplyCode::rejected) {
    const std::string vm = vms.extract(vms.begin()).value();
    name_the_vm(command, vm);
    if (has_headings) print_text((results.empty() ? "==> " : "\n==> ") + vm + " <==\n");
    int code = 0;
    const Json output = capture_json([&] { code = run(options); });
    results.push_back({{"vm", vm}, {"exit_code", code}, {"output", output}});
    total.code = std::max(total.code, static_cast<ReplyCode>(code));
    if (code != 0) total.notices.push_back(notice::ctl_batch_failed(vm));
  }
  if (!vms.empty()) total.notices.push_back(notice::ctl_batch_not_sent(vms));
  return finish(options, total, {{"vms", results}});
}

int run_for_vms(const Options& options, const Command& command,
                const std::function<int(const Options&)>& run) {
  const VmArgument& vm = command.vm;
  if (vm.name.empty()) return run(options);
  const std::string& selector = batch_selection.selector;
  if (const auto problem = check_vm_arguments(command, !selector.empty())) {
    return finish(options, {ReplyCode::usage, {*problem}});
  }
  if (selector.empty()) return run(options);
  const auto selected = query_vms(options, batch_selection);
  if (const auto* failed = std::get_if<ControlReply>(&selected)) return finish(options, *failed);
  const auto& status = std::get<StatusReport>(selected);
  const std::set<std::string> names = selected_names(status, Selectable::vms);
  if (names.empty()) return reject(options, notice::ctl_selector_no_match(selector));
  const auto is_given = [&](const std::string& name) { return is_argument_given(command, name); };
  if (vm.only_one || std::ranges::any_of(vm.options_for_one, is_given)) {
    if (names.size() > 1) {
      const Notice all = abbreviated_list(std::vector<std::string>(names.begin(), names.end()));
      return reject(options, notice::ctl_selector_not_unique(selector, all));
    }
    name_the_vm(command, *names.begin());
    return run(options);
  }
  Options confirmed = options;
  if (vm.loss && !is_given("--dry-run")) {
    const Notice warning = (*vm.loss)(names);
    if (!ask_to_confirm(options, render(warning) + ". Continue?")) {
      return finish(options, {ReplyCode::rejected, {warning, notice::ctl_not_confirmed()}});
    }
    confirmed.yes = true;  // or the command would ask again for each VM
  }
  if (!vm.take_all) return run_vm_batch(confirmed, command, names, run);
  vm.take_all(status.vms);
  return run(options);
}

int command_vms(const Options& options, VmCommand request, const NameSelection& selection) {
  using Kind = VmCommandKind;
  if (selection.names.size() == 1) {
    request.name = *selection.names.begin();
    return run_command(options, request);
  }
  if (request.kind == Kind::start && !request.to.empty()) {
    return finish(options, {ReplyCode::usage, {notice::ctl_batch_confirmation()}});
  }
  const auto selected = query_vms(options, selection);
  if (const auto* failed = std::get_if<ControlReply>(&selected)) return finish(options, *failed);
  const bool skips_unmanaged =
      selection.names.empty() && request.kind != Kind::manage && request.kind != Kind::unmanage;
  ControlReply total;
  const auto add = [&](const ControlReply& reply) {
    total.code = std::max(total.code, reply.code);
    total.notices.insert(total.notices.end(), reply.notices.begin(), reply.notices.end());
  };
  std::set<std::string> remaining;
  for (const VmReport& vm : std::get<StatusReport>(selected).vms) {
    if (skips_unmanaged && vm.desired == DesiredState::unmanaged) {
      total.notices.push_back(notice::ctl_batch_unmanaged(vm.name));
    } else {
      remaining.insert(vm.name);
    }
  }
  if (remaining.empty()) {
    add({ReplyCode::rejected, {notice::ctl_selector_no_match(selection.selector)}});
  }
  // `start_after` can make one VM wait for another, so all commands are sent before the wait.
  const bool waits_at_end = request.wait && (request.kind == Kind::start || is_stop(request.kind));
  if (waits_at_end) request.wait = false;
  NameSelection accepted;
  while (!remaining.empty()) {
    request.name = remaining.extract(remaining.begin()).value();
    ControlReply reply = send_request(options, request);
    if (reply.code == ReplyCode::done) accepted.names.insert(request.name);
    if (reply.code == ReplyCode::done && waits_at_end) continue;
    add(reply);
    if (reply.code == ReplyCode::done) continue;
    total.notices.push_back(notice::ctl_batch_failed(request.name));
    // What prevents one VM from starting again may affect the next one too.
    if (reply.code != ReplyCode::rejected || request.kind == Kind::restart) break;
  }
  if (!remaining.empty()) total.notices.push_back(notice::ctl_batch_not_sent(remaining));
  if (waits_at_end && accepted.is_set()) {
    ControlReply reached = wait_for_state(options, Selectable::vms, accepted,
                                          request.kind == Kind::start ? "running" : "stopped");
    // The commands stay in effect.
    if (reached.code != ReplyCode::done) reached.code = ReplyCode::unknown;
    add(reached);
  }
  return finish(options, total);
}

}  // namespace clusterd::ctl
