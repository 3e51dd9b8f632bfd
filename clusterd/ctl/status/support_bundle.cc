// `clusterctl support-bundle`. Secrets stay out mainly because of what it collects: queries that
// every local user may send, and logs. It reads no domain XML, recording, key or password file.
#include <filesystem>
#include <regex>

#include "clusterd/base/text.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/core/new_file.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/temporary_directory.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/render.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/tool.h"

namespace clusterd::ctl {
namespace {

// Hides passwords in URLs and in NAME=VALUE, and the `key` of corosync.conf. JSON stays valid. The
// repetitions are bounded because std::regex recurses for each character.
std::string without_bundle_secrets(const std::string& text) {
  static const std::regex secret(
      R"re((://[^/:@\s"]{0,256}:)[^/\s"\\]{1,1024}(?=@)|)re"
      R"re(((?:passw(?:or)?d|secret|token)=(?:\\?["'](?![,}\]]))?)[^\s"'\\]{1,1024}|)re"
      R"re((\bkey[ \t]{0,64}:[ \t]{0,64})[^\s"\\]{1,8192})re",
      std::regex::icase);
  return std::regex_replace(text, secret, "$1$2$3[hidden]");
}

// Returns the content of each file. A part that fails is added to `problems`, because a bundle is
// most needed on a node that does not work.
std::map<std::string, std::string> collect_bundle(const Options& options,
                                                  std::vector<Notice>& problems) {
  std::map<std::string, std::string> files;
  const std::map<std::string, ControlRequest> queries{{"status.json", GetStatus{}},
                                                      {"config.json", GetConfiguration{}},
                                                      {"history.json", GetHistory{}},
                                                      {"failovers.json", GetFailovers{}}};
  const std::string run_dir = std::filesystem::absolute(options.run_dir);
  std::map<std::string, std::vector<std::string>> tools{
      {"version.txt", {kOwnProgram, "--version"}},
      {"doctor.txt", {kOwnProgram, "--run-dir", run_dir, "doctor", "--verbose"}},
      {"host.txt", {"uname", "-a"}},
      {"corosync.conf", {"cat", "/etc/corosync/corosync.conf"}},
      {"corosync-quorum.txt", {"corosync-quorumtool", "-s"}},
      {"corosync-links.txt", {"corosync-cfgtool", "-s"}}};
  // The newest lines come first, because run_tool() keeps only the beginning of the output.
  for (const std::string unit : {"clusterd*", "corosync*"}) {
    tools["journal-" + unit.substr(0, unit.size() - 1) + ".txt"] = {
        "journalctl",   "--reverse",     "--utc", "--output=short-iso-precise",
        "--lines=5000", "--unit=" + unit};
  }
  ProgressBar bar(options);
  std::uint64_t done = 0;
  const auto announce = [&](const std::string& file) {
    bar.step("Collecting " + file, done++, queries.size() + tools.size());
  };
  for (const auto& [file, query] : queries) {
    announce(file);
    const ControlReply reply = send_request(options, query);
    if (reply.code == ReplyCode::done) {
      files[file] = reply.payload + "\n";
    } else {
      problems.push_back(notice::ctl_bundle_part_failed(file, reply.notices));
    }
  }
  for (const auto& [file, command] : tools) {
    announce(file);
    const auto result = run_tool(command, options.timeout, ToolStderr::captured);
    if (result) files[file] = result.value().output;
    if (result && result.value().succeeded) continue;
    problems.push_back(result ? notice::ctl_bundle_part_has_errors(file)
                              : notice::ctl_bundle_part_failed(file, result.error().message));
  }
  return files;
}

Status pack_bundle(const Options& options, const std::map<std::string, std::string>& files,
                   const std::string& archive) {
  TemporaryDirectory directory;
  for (const auto& [file, content] : files) {
    Status added = directory.add("clusterd-support/" + file, without_bundle_secrets(content));
    if (!added) return added;
  }
  const auto packed = run_tool({"tar", "-czf", archive, "-C", directory.path(), "clusterd-support"},
                               options.timeout, ToolStderr::captured);
  if (!packed) return packed.error();
  if (!packed.value().succeeded) return Error{last_lines(packed.value().output, 512)};
  return ok_status();
}

int write_support_bundle(const Options& options, const std::string& path) {
  // tar keeps the mode of an existing file.
  if (const Status created = write_new_file(path, ""); !created) {
    return reject(options, notice::ctl_write_failed(created.error().message));
  }
  ControlReply result;
  auto files = collect_bundle(options, result.notices);
  for (const Notice& problem : result.notices) files["problems.txt"] += render(problem) + "\n";
  if (const Status packed = pack_bundle(options, files, std::filesystem::absolute(path)); !packed) {
    std::error_code ignored;
    std::filesystem::remove(path, ignored);
    return reject(options, notice::ctl_write_failed(packed.error().message));
  }
  result.notices.push_back(notice::ctl_bundle_written(path));
  return finish(options, result);
}

}  // namespace

Commands support_bundle_commands() {
  static std::string path = "clusterd-support.tar.gz";
  return {{"support-bundle",
           "Collect the state and the logs of this node for a bug report, without secrets",
           {{"-o,--output", &path, "Archive to create (default: " + path + ")"}},
           [](const Options& options) { return write_support_bundle(options, path); }}};
}

}  // namespace clusterd::ctl
