// `clusterctl support-bundle`: packs the bundles of all nodes into one archive.
#include <filesystem>
#include <future>

#include "clusterd/base/text.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/core/new_file.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/remote.h"
#include "clusterd/ctl/core/temporary_directory.h"
#include "clusterd/ctl/status/node_bundle.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/render.h"
#include "clusterd/os/tool.h"

namespace clusterd::ctl {
namespace {

using NodeBundles = std::map<std::string, NodeBundle>;  // by node

// Adds the bundle of each of `nodes` that is not yet in `bundles`, or else a problem.
void collect_other_bundles(const Options& options, const std::set<std::string>& nodes,
                           NodeBundles& bundles, std::vector<Notice>& problems) {
  // In parallel, because each node that is down takes until the timeout of ssh.
  std::map<std::string, std::future<std::variant<NodeBundle, Notice>>> requests;
  for (const std::string& node : nodes) {
    if (bundles.contains(node)) continue;
    requests[node] =
        std::async(std::launch::async, collect_node_bundle, options_for_node(options, node));
  }
  ProgressBar bar(options);
  std::uint64_t done = 0;
  for (auto& [node, request] : requests) {
    bar.step("Collecting node " + node, done++, requests.size());
    auto collected = request.get();
    if (const auto* cause = std::get_if<Notice>(&collected)) {
      problems.push_back(notice::ctl_bundle_node_missing(node, *cause));
    } else {
      bundles[node] = std::get<NodeBundle>(std::move(collected));
    }
  }
}

Status pack_bundles(const Options& options, const NodeBundles& bundles,
                    const std::vector<Notice>& problems, const Descriptor& archive) {
  const std::string top = "clusterd-support";
  TemporaryDirectory directory;
  std::string listed;
  for (const Notice& problem : problems) listed += sanitize_line(render(problem)) + "\n";
  if (Status added = directory.add(top + "/problems.txt", listed); !added) return added;
  for (const auto& [node, bundle] : bundles) {
    for (const auto& [file, content] : bundle.files) {
      Status added = directory.add(top + "/" + node + "/" + file, content.text());
      if (!added) return added;
    }
  }
  // Another user may have replaced the name of the archive with a link by now.
  const auto packed =
      run_tool({"tar", "-czf", "/proc/self/fd/3", "-C", directory.path(), top},
               options.timeout * std::ssize(bundles), ToolStderr::captured, {archive.get()});
  if (!packed) return packed.error();
  if (!packed.value().succeeded) return Error{last_lines(packed.value().output, 512)};
  return ok_status();
}

ControlReply fill_support_bundle(const Options& options, const Descriptor& archive, bool is_local) {
  auto first = collect_node_bundle(options);
  if (const auto* cause = std::get_if<Notice>(&first)) return {ReplyCode::unavailable, {*cause}};
  NodeBundles bundles;
  NodeBundle& own = bundles[std::get<NodeBundle>(first).name];
  own = std::get<NodeBundle>(std::move(first));
  ControlReply result;
  if (!is_local) collect_other_bundles(options, own.nodes, bundles, result.notices);
  for (const auto& [node, bundle] : bundles) {
    for (const Notice& problem : bundle.problems) {
      result.notices.push_back(notice::ctl_bundle_node_problem(node, problem));
    }
  }
  const Status packed = pack_bundles(options, bundles, result.notices, archive);
  if (!packed) return {ReplyCode::rejected, {notice::ctl_write_failed(packed.error().message)}};
  return result;
}

int write_support_bundle(const Options& options, const std::string& path, bool is_local) {
  const auto archive = open_new_file(path);
  if (!archive) return reject(options, notice::ctl_write_failed(archive.error().message));
  ControlReply result = fill_support_bundle(options, archive.value(), is_local);
  std::error_code error;
  if (result.code == ReplyCode::done) {
    result.notices.push_back(notice::ctl_bundle_written(path));
  } else {
    std::filesystem::remove(path, error);
  }
  if (error) result.notices.push_back(notice::ctl_write_failed(path + ": " + error.message()));
  return finish(options, result);
}

}  // namespace

Commands support_bundle_commands() {
  static std::string path = "clusterd-support.tar.gz";
  static bool is_local = false;
  return {{"support-bundle",
           "Collect the state, logs and recordings of all nodes for a bug report, without secrets",
           {{"-o,--output", &path, "Archive to create (default: " + path + ")"},
            {"--local", &is_local, "Collect only this node, or that of --host"}},
           [](const Options& options) { return write_support_bundle(options, path, is_local); }}};
}

}  // namespace clusterd::ctl
