// Apart from the recording, this reads only logs and the replies to queries that every local user
// may send. It reads no domain XML, key or password file.
#include "clusterd/ctl/status/node_bundle.h"

#include <malloc.h>
#include <sys/utsname.h>

#include <cerrno>
#include <filesystem>

#include "clusterd/adapters/corosync/corosync_conf.h"
#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/config/node_settings.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/ssh.h"
#include "clusterd/ctl/status/digest_map.h"
#include "clusterd/ctl/status/known_secrets.h"
#include "clusterd/ctl/status/redacted_recording.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/scripting.h"
#include "clusterd/os/file.h"
#include "clusterd/os/memory_file.h"
#include "clusterd/os/tool.h"

namespace clusterd::ctl {
namespace {

constexpr const char* kBundleCall = "--ssh-bundle";  // followed by RUN_DIR and MILLISECONDS
// Writes a RedactedRecording to kRecordingDescriptor.
constexpr const char* kRecordingCall = "--bundle-recording";
constexpr int kRecordingDescriptor = 3;
constexpr std::string_view kRecordingFolder = "recording/";
// Twice the default of `recording_size`. Compressed, it fits into the output of run_over_ssh().
constexpr std::uint64_t kMaxBundledRecording = 128 << 20;

// ---- The recording ----

// Reads the newest segments that fit. Only root can read their directory.
RedactedRecording read_redacted_recording(std::string_view product) {
  const std::string directory = config::NodeSettings().state_dir + "/recording";
  const auto listed = list_directory(directory, IfMissing::fail);
  if (!listed) {
    return {.problems = {notice::ctl_bundle_part_failed(kRecordingFolder, listed.error().message)}};
  }
  std::map<std::string, CompressedText> segments;
  std::vector<Notice> problems;
  std::uint64_t size = 0;
  for (const std::string& name :
       std::set<std::string, std::greater<>>(listed.value().begin(), listed.value().end())) {
    if (!name.ends_with(".rec")) continue;
    const std::string file = std::string(kRecordingFolder) + name;
    auto bytes = read_file(directory + "/" + name);
    if (!bytes) problems.push_back(notice::ctl_bundle_part_failed(file, bytes.error().message));
    if (!bytes || !bytes.value()) continue;  // the daemon deletes its oldest segments
    size += bytes.value()->size();
    if (size > kMaxBundledRecording) {
      problems.push_back(notice::ctl_bundle_recording_too_large(file, Bytes{kMaxBundledRecording}));
      break;
    }
    segments.emplace(file, *bytes.value());
  }
  RedactedRecording recording = redact_recording(segments, product);
  recording.problems.insert(recording.problems.end(), problems.begin(), problems.end());
  return recording;
}

// The engine runs in another process, so that a failed assertion loses only the recording.
Result<RedactedRecording> fetch_redacted_recording(Duration timeout) {
  const Descriptor file = file_in_memory("");
  if (!file) return system_error("memfd_create", errno);
  const auto ran =
      run_tool({kOwnProgram, kRecordingCall}, timeout, ToolStderr::captured, {file.get()});
  if (!ran) return ran.error();
  auto recording = from_bytes<RedactedRecording>(end_of_file(file, SIZE_MAX));
  if (ran.value().succeeded && recording) return std::move(*recording);
  return Error{last_lines(ran.value().output, 512)}.in("the removal of its secrets has failed");
}

// ---- This host ----

std::map<std::string, std::vector<std::string>> bundle_tools(const Options& options) {
  const std::string run_dir = std::filesystem::absolute(options.run_dir);
  std::map<std::string, std::vector<std::string>> tools{
      {"version.txt", {kOwnProgram, "--version"}},
      {"doctor.txt", {kOwnProgram, "--run-dir", run_dir, "doctor", "--verbose"}},
      {"host.txt", {"uname", "-a"}},
      {"corosync.conf", {"cat", "/etc/corosync/corosync.conf"}}};
  if (const auto id = corosync::read_satellite_id(); id && !id.value()) {
    tools["corosync-quorum.txt"] = {"corosync-quorumtool", "-s"};
    tools["corosync-links.txt"] = {"corosync-cfgtool", "-s"};
  } else {
    tools["satellite-id.txt"] = {"cat", corosync::kSatelliteIdFile};
  }
  // The newest lines come first, because run_tool() keeps only the beginning of the output.
  for (const std::string unit : {"clusterd*", "corosync*"}) {
    tools["journal-" + unit.substr(0, unit.size() - 1) + ".txt"] = {
        "journalctl",   "--reverse",     "--utc", "--output=short-iso-precise",
        "--lines=5000", "--unit=" + unit};
  }
  return tools;
}

// Neither the daemon nor Corosync may be running, so this node is identified by its host name.
void name_bundle_nodes(const Options& options, bool has_daemon, NodeBundle& bundle) {
  for (const corosync::CorosyncNode& node : corosync::CorosyncConf::of_this_host().all_nodes()) {
    bundle.nodes.insert(node.name);
  }
  if (has_daemon) {
    const auto status = fetch_status(options);
    if (const auto* failed = std::get_if<ControlReply>(&status)) {
      bundle.problems.insert(bundle.problems.end(), failed->notices.begin(), failed->notices.end());
    } else {
      for (const NodeReport& node : std::get<StatusReport>(status).nodes) {
        bundle.nodes.insert(node.name);
      }
    }
  }
  std::erase_if(bundle.nodes, [](const std::string& name) { return !is_name(name); });
  utsname host{};
  bundle.name = ::uname(&host) == 0 && is_name(host.nodename) ? host.nodename : "localhost";
  if (bundle.nodes.contains(bundle.name)) return;
  const auto short_name = [](const std::string& name) { return name.substr(0, name.find('.')); };
  const auto own = std::ranges::find(bundle.nodes, short_name(bundle.name), short_name);
  if (own != bundle.nodes.end()) bundle.name = *own;
}

// A part that fails becomes a problem, because a bundle is most needed when a node does not work.
NodeBundle collect_local_bundle(const Options& options) {
  const std::map<std::string, ControlRequest> queries{{"status.json", GetStatus{}},
                                                      {"config.json", GetConfiguration{}},
                                                      {"history.json", GetHistory{}},
                                                      {"failovers.json", GetFailovers{}}};
  const auto tools = bundle_tools(options);
  ProgressBar bar(options);
  std::uint64_t done = 0;
  const auto announce = [&](std::string_view file) {
    bar.step("Collecting " + std::string(file), done++, queries.size() + tools.size() + 1);
  };
  NodeBundle bundle;
  std::map<std::string, std::string> texts;
  ControlReply reply;
  for (const auto& [file, query] : queries) {
    announce(file);
    // Each request to a hung daemon would take the whole timeout.
    if (reply.code != ReplyCode::unavailable) reply = send_request(options, query);
    if (reply.code == ReplyCode::done) {
      texts[file] = reply.payload + "\n";
    } else {
      bundle.problems.push_back(notice::ctl_bundle_part_failed(file, reply.notices));
    }
  }
  name_bundle_nodes(options, texts.contains("status.json"), bundle);
  for (const auto& [file, command] : tools) {
    announce(file);
    const auto result = run_tool(command, options.timeout, ToolStderr::captured);
    if (result) texts[file] = result.value().output;
    if (result && result.value().succeeded) continue;
    bundle.problems.push_back(result
                                  ? notice::ctl_bundle_part_has_errors(file)
                                  : notice::ctl_bundle_part_failed(file, result.error().message));
  }
  announce(kRecordingFolder);
  auto fetched = fetch_redacted_recording(2 * options.timeout);
  if (!fetched) {
    bundle.problems.push_back(
        notice::ctl_bundle_part_failed(kRecordingFolder, fetched.error().message));
  }
  RedactedRecording recording = fetched ? std::move(fetched).value() : RedactedRecording{};
  bundle.problems.insert(bundle.problems.end(), recording.problems.begin(),
                         recording.problems.end());
  if (recording.segments.empty()) bundle.problems.push_back(notice::ctl_bundle_secrets_unknown());
  bundle.files = std::move(recording.segments);
  const KnownSecrets secrets(recording.secrets);
  for (const auto& [file, text] : texts)
    bundle.files[file] = hide_digests_in(secrets.hide_in(text));
  for (Notice& problem : bundle.problems) {
    for (NoticePart& part : problem.parts) part.text = hide_digests_in(secrets.hide_in(part.text));
  }
  return bundle;
}

// ---- Another host ----

// The other host may be compromised, and this one writes the files as root.
bool is_safe_bundle(const NodeBundle& bundle) {
  constexpr std::size_t kMaxItems = 1024;  // of files, of nodes and of problems
  if (std::max({bundle.files.size(), bundle.nodes.size(), bundle.problems.size()}) > kMaxItems) {
    return false;
  }
  std::uint64_t size = 0;
  for (const auto& [path, content] : bundle.files) {
    const std::size_t folder = path.starts_with(kRecordingFolder) ? kRecordingFolder.size() : 0;
    size += content.size();
    if (!is_name(path.substr(folder)) || path + "/" == kRecordingFolder ||
        size > 2 * kMaxBundledRecording || content.text().size() != content.size()) {
      return false;
    }
  }
  return is_name(bundle.name) && std::ranges::all_of(bundle.nodes, is_name);
}

}  // namespace

std::variant<NodeBundle, Notice> collect_node_bundle(const Options& options) {
  constexpr int kTimeoutsPerNode = 10;  // the host applies the timeout to each part
  if (options.host.empty()) return collect_local_bundle(options);
  const auto ran = run_over_ssh(
      options.host,
      {"clusterctl", kBundleCall, options.run_dir, std::to_string(options.timeout.count())},
      kTimeoutsPerNode * options.timeout);
  if (!ran) return notice::ctl_connection_failed(ran.error().message);
  if (ran.value().status != 0) {
    return notice::remote_program_failed(options.host, last_lines(ran.value().errors, 500));
  }
  auto bundle = from_bytes<NodeBundle>(ran.value().output);
  if (!bundle || !is_safe_bundle(*bundle)) return notice::remote_shell_prints(options.host);
  for (Notice& problem : bundle->problems) {  // they are printed on a terminal
    for (NoticePart& part : problem.parts) {
      part.code = sanitize_line(part.code);
      part.text = sanitize_line(part.text);
    }
  }
  return std::move(*bundle);
}

std::optional<int> serve_bundle_call(const std::vector<std::string>& arguments,
                                     std::string_view product) {
  if (arguments.size() == 3 && arguments[0] == kBundleCall) {
    const Duration timeout(std::strtoll(arguments[2].c_str(), nullptr, 10));
    print_text(to_bytes(
        collect_local_bundle({.run_dir = arguments[1], .timeout = timeout, .quiet = true})));
    return 0;
  }
  if (arguments.size() != 1 || arguments[0] != kRecordingCall) return std::nullopt;
  // By default, glibc raises this to the largest freed block, and checkpoints then fragment the
  // heap.
  ::mallopt(M_MMAP_THRESHOLD, 1 << 20);
  if (write_fully(kRecordingDescriptor, 0, to_bytes(read_redacted_recording(product)))) return 0;
  print_error(system_error("The result cannot be written", errno).message);
  return exit_code(ReplyCode::rejected);
}

}  // namespace clusterd::ctl
