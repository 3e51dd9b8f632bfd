// The caller's side of sandbox.h.
#include <filesystem>
#include <nlohmann/json.hpp>
#include <utility>

#include "clusterd/os/helper/sandbox.h"
#include "clusterd/os/trusted_path.h"

namespace clusterd::helper {

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Account, uid, gid)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Sandbox, user, calls, capabilities, all_capabilities, network,
                                   all_files, readable, writable, keeps_priority)

std::vector<std::string> system_paths(std::vector<std::string> more) {
  more.insert(more.begin(), {"/usr", "/bin", "/sbin", "/lib", "/lib64"});
  return more;
}

Sandbox mounting_sandbox() {
  return {
      .calls = SystemCalls::mounts, .all_capabilities = true, .network = true, .all_files = true};
}

std::vector<std::string> launcher_command(const Sandbox& sandbox,
                                          std::vector<std::string> command) {
  command.insert(command.begin(), {sibling_program("clusterd-launcher"),
                                   nlohmann::json(sandbox).dump(
                                       -1, ' ', false, nlohmann::json::error_handler_t::replace)});
  return command;
}

Result<Sandbox> decode_sandbox(const std::string& text) {
  try {
    return nlohmann::json::parse(text).get<Sandbox>();
  } catch (const nlohmann::json::exception& error) {
    return Error{error.what()}.in("invalid sandbox");
  }
}

Result<ChildProcess> launch(const Sandbox& sandbox, SpawnRequest request) {
  // ChildProcess examines only the launcher.
  if (const auto untrusted = check_command(request.command, ::geteuid())) {
    return Error{untrusted->message()};
  }
  request.command = launcher_command(sandbox, std::move(request.command));
  auto spawned = ChildProcess::spawn(request);
  if (const auto* failed = std::get_if<NotSpawned>(&spawned)) return Error{failed->problem};
  return Result<ChildProcess>(std::get<ChildProcess>(std::move(spawned)));
}

std::string sibling_library(const std::string& name) {
  std::error_code ignored;  // the program that loads it then reports that it is missing
  const auto directory = std::filesystem::read_symlink(kOwnProgram, ignored).parent_path();
  return std::filesystem::exists(directory / name, ignored)
             ? directory / name
             : directory.parent_path() / "lib/clusterd" / name;
}

}  // namespace clusterd::helper
