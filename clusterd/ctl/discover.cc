#include "clusterd/ctl/discover.h"

#include <algorithm>
#include <cstdio>
#include <filesystem>

#include "clusterd/config/declarations_file.h"
#include "clusterd/ctl/new_file.h"
#include "clusterd/ctl/show.h"

namespace clusterd::ctl {
namespace {

constexpr int kRefused = static_cast<int>(ReplyCode::refused);

std::string declaration_of(const std::string& name, const std::string& node) {
  return "# `clusterctl discover --adopt " + name +
         "`; /usr/share/doc/clusterd/configuration.md names every key.\nvms:\n  " + name +
         ":\n    domain: domains/" + name + ".xml\n    placement: { prefer: [" + node + "] }\n" +
         "    # priority: 500\n    # health: { guest_agent: {} }\n";
}

void tell_next_steps(const std::string& name, const std::string& file,
                     const LoadedDeclarations& loaded) {
  std::printf("written: %s and its domain XML. Look them over, then\n\n"
              "  clusterctl apply -f %s\n"
              "  virsh undefine --keep-nvram --keep-tpm %s"
              "      # if the domain is persistent; it keeps running\n",
              file.c_str(), file.c_str(), name.c_str());
  const auto vm = loaded.declarations.vms.find(name);
  if (vm == loaded.declarations.vms.end() || vm->second.domain.disks.empty()) return;
  std::fputs("\nEvery host that may run it must reach its disks:\n", stdout);
  for (const std::string& disk : vm->second.domain.disks) std::printf("  %s\n", disk.c_str());
}

}  // namespace

int discover(const Options& options) {
  const ControlReply reply = ask(options, GetStatus{});
  if (reply.code != ReplyCode::done) return finish(reply);
  const Json status = Json::parse(reply.json);
  const Json found{{"undeclared", status.at("undeclared")}, {"coverage", status.at("coverage")}};
  std::fputs(options.json ? (found.dump() + "\n").c_str() : show_discovery(found).c_str(), stdout);
  return 0;
}

int adopt(const Options& options, const std::string& name, const std::string& folder) {
  const ControlReply status = ask(options, GetStatus{});
  if (status.code != ReplyCode::done) return finish(status);
  const Json all = Json::parse(status.json).at("undeclared");
  const auto known = std::find_if(all.begin(), all.end(),
                                  [&](const Json& vm) { return vm.at("name") == name; });
  if (known == all.end()) {
    return refuse("no VM " + name + " runs undeclared: `clusterctl discover` names those that do");
  }
  if (!is_name(name)) {
    return refuse("the cluster's names have letters, digits, '.', '_' and '-' only: shut it down, "
                  "then `virsh domrename`");
  }
  const auto node = known->at("node").get<std::string>();
  const ControlReply xml = ask(options, DescribeDomain{name});
  if (xml.code != ReplyCode::done) {
    return refuse(xml.message + "; it was seen on " + node + ": run this command there");
  }
  std::error_code problem;
  std::filesystem::create_directories(folder + "/domains", problem);
  const std::string file = folder + "/" + name + ".yaml";
  for (const auto& [path, text] : {std::pair{folder + "/domains/" + name + ".xml", xml.message},
                                   std::pair{file, declaration_of(name, node)}}) {
    if (const Status written = write_new(path, text); !written) {
      return refuse(written.error().message);
    }
  }
  const LoadedDeclarations loaded = load_declarations(file, {});
  for (const ConfigError& error : loaded.errors) std::fprintf(stderr, "%s\n", error.str().c_str());
  tell_next_steps(name, file, loaded);
  return loaded.errors.empty() ? 0 : kRefused;
}

}  // namespace clusterd::ctl
