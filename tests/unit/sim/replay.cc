// Replays recordings of simulated clusters, also without their secrets, and checks that differences
// are detected.
#include "tests/sim/replay.h"

#include <fmt/core.h>

#include <algorithm>
#include <set>
#include <tuple>

#include "clusterd/base/serialize.h"
#include "clusterd/codec/recording.h"
#include "clusterd/ctl/status/digest_map.h"
#include "clusterd/ctl/status/known_secrets.h"
#include "clusterd/ctl/status/redacted_recording.h"
#include "clusterd/engine/controller.h"
#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/render.h"
#include "tests/sim/cluster.h"
#include "tests/sim/run.h"
#include "tests/support/cases.h"
#include "tests/support/catch.h"

namespace replay_test {

using namespace clusterd;
using namespace clusterd::sim;
using std::chrono::minutes;

namespace {

SimOptions recorded() {
  SimOptions options;
  options.nodes = 3;
  options.vms = 2;
  options.node.record = true;
  return options;
}

std::vector<RecordedFile> files_of(const std::vector<std::string>& segments) {
  std::vector<RecordedFile> files;
  for (const std::string& bytes : segments) {
    files.push_back({std::to_string(files.size() + 1), bytes});
  }
  return files;
}

// Returns n2's recording of a failover after n1 has lost power.
std::vector<RecordedFile> failover() {
  SimCluster cluster(recorded());
  REQUIRE(cluster.bootstrap().empty());
  cluster.power_cut(1);
  REQUIRE(cluster.run_until([&] { return cluster.all_run(); }, minutes(2)));
  return files_of(cluster.node(2).recording().segments());
}

std::string timeline_of(const std::vector<RecordedFile>& files, ReplayOptions options) {
  std::string text;
  options.print = [&](const std::string& line) { text += line + "\n"; };
  const Replayed done = replay(files, options);
  CHECK(done.problem.empty());
  return text;
}

std::map<std::string, CompressedText> by_name(const std::vector<std::string>& segments) {
  std::map<std::string, CompressedText> named;
  for (const std::string& bytes : segments)
    named.emplace(fmt::format("{:08}", named.size()), bytes);
  return named;
}

ctl::RedactedRecording redacted(const std::vector<std::string>& segments) {
  return ctl::redact_recording(by_name(segments), product_version());
}

std::vector<RecordedFile> files_of(const ctl::RedactedRecording& recording) {
  std::vector<std::string> segments;
  for (const auto& [name, bytes] : recording.segments) segments.push_back(bytes.text());
  return files_of(segments);
}

// Returns the bytes of the files, and the decompressed domain XML of their checkpoints.
std::string content_of(const std::vector<RecordedFile>& files) {
  std::string content;
  for (const RecordedFile& file : files) {
    content += file.bytes;
    const auto controller =
        Controller::restore(std::get<Segment>(parse_segment(file.bytes)).head.checkpoint);
    for (const auto& [digest, xml] : controller->state().config.domain_xml) content += xml.text();
  }
  return content;
}

void set_xml(Declarations& all, const std::string& vm, const std::string& elements) {
  const std::string xml = "<domain><name>" + vm + "</name>" + elements + "</domain>";
  all.domain_xml.erase(all.vms[vm].domain.xml);
  all.vms[vm].domain.xml = digest_of(xml);
  all.domain_xml[digest_of(xml)] = xml;
}

void inject_secrets(Declarations& all) {
  set_xml(all, "vm1", "<graphics passwd='INJECTED-vnc'/>");
  // This one is long enough to be compressed.
  set_xml(all, "vm2",
          "<description>INJECTED-description" + std::string(999, '.') + "</description>");
  HealthPolicy& health = all.profiles["checked"].health.emplace();
  health.repair = {"/bin/repair", "INJECTED-repair"};
  health.probes = {
      {.name = "web", .kind = ProbeKind::http, .port = 80, .path = "/INJECTED-path"},
      {.name = "db", .kind = ProbeKind::exec, .command = {"/bin/db", "INJECTED-exec"}}};
  all.resources["dummy"] = {.agent = "ocf:heartbeat:Dummy",
                            .parameters = {{"a", "INJECTED-ocf"}, {"b", "-p INJECTED-b"}}};
  all.fence_devices.begin()->second.options["ssh_options"] = "INJECTED-fence";
}

// Returns n2's recording of a failover in a cluster with each kind of secret.
std::vector<std::string> failover_with_secrets() {
  SimOptions options = recorded();
  options.adjust = inject_secrets;
  SimCluster cluster(options);
  REQUIRE(cluster.bootstrap() == "");
  const CredentialCommand token{"ci", {.hash = "INJECTED-hash"}};
  REQUIRE(cluster.request(NodeId(2), token).code == ReplyCode::done);
  // Rejected requests are recorded too.
  ApplyConfiguration apply;
  apply.upsert.vms["seeded"].hardware.cloud_init = {.user_data = "INJECTED-user-data",
                                                    .network_config = "INJECTED-network"};
  apply.upsert.vms["seeded"].filled_with["seed"] = from_bytes<Digest>("INJECTED").value();
  cluster.request(NodeId(2), apply);
  VolumeCommand create{{.volume = {"shared", "seed"}, .vm = "seeded", .source = "/shared/seed"}};
  create.order.content.seed["user-data"] = "INJECTED-seed";
  cluster.request(NodeId(2), create);
  const PairSite pair{"other", SiteCredentials{{"ca", "pem", Ciphertext("INJECTED-key"), {}, {}}}};
  cluster.request(NodeId(2), pair);
  // Nothing marks this field, so only the search for known values finds the password.
  const ClusterCommand disarm{.kind = ClusterCommandKind::disarm, .reason = "try INJECTED-vnc"};
  REQUIRE(cluster.request(NodeId(2), disarm).code == ReplyCode::done);
  cluster.request(NodeId(2), ClusterCommand{.kind = ClusterCommandKind::arm});
  cluster.power_cut(1);
  REQUIRE(cluster.run_until([&] { return cluster.all_run(); }, minutes(2)));
  return cluster.node(2).recording().segments();
}

// Returns n2's recording of a cluster that has `password` in each place that may contain one. It
// includes a change of the configuration and a failover.
std::vector<std::string> run_with_password(const std::string& password) {
  SimOptions options = recorded();
  options.adjust = [&](Declarations& all) {
    set_xml(all, "vm1", "<graphics passwd='" + password + "'/>");
    set_xml(all, "vm2", "<description>" + password + std::string(999, '.') + "</description>");
    all.vms["vm1"].domain.needs.insert({NeedKind::definition, "vm1"});
    all.vms["vm1"].domain.needs.insert(
        {NeedKind::readable_path, fmt::format("/cd.iso?{}", digest_of(password).value)});
    all.resources["dummy"] = {.agent = "ocf:heartbeat:Dummy", .parameters = {{"a", password}}};
  };
  SimCluster cluster(options);
  REQUIRE(cluster.bootstrap() == "");
  ApplyConfiguration apply;
  apply.base = cluster.node(2).state().config.version;
  apply.upsert.profiles["checked"].health.emplace().probes = {
      {.name = "db", .kind = ProbeKind::exec, .command = {"/bin/db", password}}};
  REQUIRE(cluster.request(NodeId(2), apply).code == ReplyCode::done);
  VolumeCommand create{{.volume = {"shared", "seed"}, .vm = "seeded", .source = "/shared/seed"}};
  create.order.content.seed["user-data"] = "password: " + password;
  cluster.request(NodeId(2), create);
  cluster.power_cut(1);
  REQUIRE(cluster.run_until([&] { return cluster.all_run(); }, minutes(2)));
  return cluster.node(2).recording().segments();
}

// Returns the digests that cover a domain XML or a log entry, in the forms in which they are
// stored.
std::set<std::string> confirming_values(const std::vector<std::string>& segments) {
  std::set<std::string> values;
  for (const std::string& bytes : segments) {
    const auto segment = std::get<Segment>(parse_segment(bytes));
    const auto controller = Controller::restore(segment.head.checkpoint);
    for (const RecordedStep& step : segment.steps) {
      const auto* delivered = std::get_if<Delivered>(&step.input.event);
      if (delivered != nullptr) values.insert(to_bytes(delivered->digest));
      std::ignore = controller->step(step.input.now, step.input.event);
      values.insert(to_bytes(controller->state().position.chain));
      if (controller->state().position.chain != Digest{}) {
        values.insert(new_point_id(controller->state()));
      }
    }
    const ClusterState& state = controller->state();
    for (const auto& [digest, xml] : state.config.domain_xml) values.insert(to_bytes(digest));
    for (const auto& [id, vm] : state.vms) {
      for (const auto& [key, need] : needs_of(state, vm)) {
        if (need.kind != NeedKind::definition) continue;
        values.insert({to_bytes(key), need.detail(need_detail::kDigest)});
      }
    }
  }
  values.erase(to_bytes(Digest{}));
  return values;
}

}  // namespace

TEST_CASE("replay: recording does not change a run, and its replay is identical") {
  RunOptions options;
  options.seed = GENERATE(3U, 4U, 5U);
  options.duration = minutes(2);
  const RunResult plain = run_seed(options);
  options.record = true;
  const RunResult result = run_seed(options);
  CHECK(result.fingerprint == plain.fingerprint);
  CHECK(result.steps == plain.steps);
  std::uint64_t steps = 0;
  for (const auto& [node, segments] : result.recordings) {
    const Replayed done = replay(files_of(segments), {});
    INFO(node);
    CHECK(done.equal());
    CHECK(done.warnings.empty());
    steps += done.steps;
  }
  CHECK(steps > 1000);
}

TEST_CASE("replay: the timeline shows the decisions and their reasons") {
  const std::string text = timeline_of(failover(), {});
  const auto contains = [&](const char* what) {
    INFO(what);
    CHECK(text.find(what) != std::string::npos);
  };
  contains("new view n2 n3, ring n2 n3, quorate -> sends Hello");
  contains("inputs drained -> sends fence n1, executor");
  contains("history node_confirmed_dead: n1");
  contains("-> sends start vm1 on n");
  contains("vm1 not on n1: ");
}

TEST_CASE("replay: any segment alone can be replayed") {
  const auto files = failover();
  REQUIRE(files.size() > 2);
  for (const RecordedFile& file : files) {
    const Replayed done = replay({file}, {});
    INFO(file.name);
    CHECK(done.equal());
    CHECK(done.steps > 0);
  }
}

TEST_CASE("replay: a missing segment causes a warning, and the rest is replayed") {
  auto files = failover();
  REQUIRE(files.size() > 2);
  files.erase(files.begin() + 1);
  const Replayed done = replay(files, {});
  CHECK(done.equal());
  REQUIRE(done.warnings.size() == 1);
  CHECK(done.warnings[0] == "steps are missing before 3");
}

TEST_CASE("replay: an extracted range of steps is a valid recording") {
  const auto files = failover();
  const std::uint64_t steps = replay(files, {}).steps;
  ReplayOptions options;
  options.cut = true;
  options.from = steps / 3;
  options.to = steps / 2;
  const Replayed done = replay(files, options);
  CHECK(done.equal());
  const Replayed again = replay({{"cut", done.cut}}, {});
  CHECK(again.equal());
  CHECK(again.steps == options.to - options.from + 1);
}

TEST_CASE("replay: a bit that flipped in the daemon's memory shows as a difference") {
  SimCluster cluster(recorded());
  REQUIRE(cluster.bootstrap().empty());
  cluster.node(2).flip_bit();
  // Append enough entries to reach the next digest comparison, at which n2 exits.
  for (int i = 0; i < 80; ++i) {
    ApplyConfiguration apply;
    apply.base = cluster.node(3).state().config.version;
    cluster.request(NodeId(3), apply);
  }
  const auto files = files_of(cluster.node(2).recording().segments());
  const Replayed done = replay(files, {});
  CHECK_FALSE(done.equal());
  CHECK(done.problem.empty());
  CHECK(replay(files_of(cluster.node(3).recording().segments()), {}).equal());
}

TEST_CASE("replay: each step with different effects is reported") {
  const auto files = failover();
  const auto longest = std::max_element(
      files.begin(), files.end(),
      [](const auto& a, const auto& b) { return a.bytes.size() < b.bytes.size(); });
  const auto parsed = parse_segment(longest->bytes);
  const auto& segment = std::get<Segment>(parsed);
  // Copy the segment, omitting the effects of one step and changing the digest of another.
  SegmentWriter writer;
  std::string forged = writer.begin(segment.head);
  std::size_t with_effects = 0;
  for (const RecordedStep& step : segment.steps) {
    forged += writer.add(step.input);
    if (!step.effects) continue;
    ++with_effects;
    if (with_effects == 1) continue;
    forged += writer.add(RecordedEffects{with_effects == 2 ? step.effects->next() : *step.effects});
  }
  REQUIRE(with_effects > 2);
  const Replayed done = replay({{"forged", forged}}, {});
  REQUIRE(done.differences.size() == 2);
  CHECK(done.differences[0].find("has no effects") != std::string::npos);
  CHECK(done.differences[1].find("has other effects") != std::string::npos);
}

TEST_CASE("replay: another version is a warning, and an unreadable checkpoint is an error") {
  auto files = failover();
  const auto parsed = parse_segment(files[0].bytes);
  RecordingHead head = std::get<Segment>(parsed).head;
  head.product = "9.9.9";
  SegmentWriter writer;
  const Replayed other = replay({{"file", writer.begin(head)}}, {});
  CHECK(other.equal());
  REQUIRE(other.warnings.size() == 1);
  CHECK(other.warnings[0].starts_with("file was recorded by version 9.9.9, this is "));
  head.checkpoint = "something else";
  const Replayed newcomer_ids = replay({{"file", writer.begin(head)}}, {});
  CHECK(newcomer_ids.problem ==
        "file: this version does not understand the checkpoint of version 9.9.9");
}

TEST_CASE("replay: an incomplete last record is ignored") {
  auto files = failover();
  files.back().bytes.resize(files.back().bytes.size() - 5);
  const Replayed done = replay(files, {});
  CHECK(done.equal());
  REQUIRE(done.warnings.size() == 1);
  CHECK(done.warnings[0].find("incomplete") != std::string::npos);
}

TEST_CASE("redaction: no secret remains, and the replay has the same timeline") {
  const auto segments = failover_with_secrets();
  const std::string before = content_of(files_of(segments));
  for (const char* kind : {"vnc", "description", "user-data", "network", "repair", "path", "exec",
                           "ocf", "fence", "hash", "key", "seed"}) {
    INFO(kind);
    CHECK(before.find(std::string("INJECTED-") + kind) != before.npos);
  }
  const ctl::RedactedRecording recording = redacted(segments);
  CHECK(recording.problems.empty());
  REQUIRE(recording.segments.size() == segments.size());
  const auto files = files_of(recording);
  CHECK(content_of(files).find("INJECTED") == std::string::npos);
  CHECK(recording.secrets.contains("INJECTED-vnc"));
  CHECK(recording.secrets.contains("-p INJECTED-b"));
  const Replayed done = replay(files, {});
  CHECK(done.equal());
  CHECK(done.warnings.empty());
  CHECK(timeline_of(files, {}) ==
        ctl::KnownSecrets({"INJECTED-vnc"}).hide_in(timeline_of(files_of(segments), {})));
}

TEST_CASE("redaction: clusters that differ only in a password have the same recording") {
  const auto one = run_with_password("aaaaaaaa");
  const auto other = run_with_password("x7!Kq2zP");
  REQUIRE(one.size() == other.size());
  REQUIRE_FALSE(static_cast<bool>(one == other));
  for (const std::ptrdiff_t from : {std::ptrdiff_t{0}, std::ssize(one) / 2}) {
    const ctl::RedactedRecording first = redacted({one.begin() + from, one.end()});
    const ctl::RedactedRecording second = redacted({other.begin() + from, other.end()});
    CHECK(first.problems.empty());
    REQUIRE(std::ssize(first.segments) == std::ssize(one) - from);
    CHECK(replay(files_of(first), {}).equal());
    for (const auto& [name, segment] : first.segments) {
      const std::string bytes = segment.text();
      const std::string same = second.segments.at(name).text();
      const auto differs = std::ranges::mismatch(bytes, same).in1;
      INFO("segment " << name << " after " << from << ", byte " << differs - bytes.begin());
      CHECK(static_cast<bool>(bytes == same));
    }
  }
}

TEST_CASE("redaction: random runs keep their decisions, and lose the digests of secrets") {
  RunOptions options;
  options.seed = GENERATE(range(std::uint64_t{7}, 7 + test::cases(1)));
  const auto [sites, satellites] =
      GENERATE(std::pair(1U, false), std::pair(2U, false), std::pair(1U, true));
  options.sites = sites;
  options.satellites = satellites;
  options.duration = minutes(2);
  options.record = true;
  for (const auto& [node, segments] : run_seed(options).recordings) {
    INFO("seed " << options.seed << ", sites " << options.sites << ", satellites "
                 << options.satellites << ", " << node);
    const ctl::KnownSecrets digests(confirming_values(segments));
    // The second half begins with a checkpoint that has digests of the secrets.
    for (const auto from : {segments.begin(), segments.begin() + std::ssize(segments) / 2}) {
      const std::vector<std::string> part(from, segments.end());
      const ctl::RedactedRecording recording = redacted(part);
      INFO("from segment " << from - segments.begin() << ": "
                           << (recording.problems.empty() ? "" : render(recording.problems[0])));
      CHECK(recording.problems.empty());
      CHECK(recording.segments.size() == part.size());
      CHECK(replay(files_of(recording), {}).equal());
      CHECK(std::ranges::none_of(recording.segments, [&](const auto& segment) {
        return digests.occur_in(segment.second.text());
      }));
    }
  }
}

TEST_CASE("redaction: a log or a document loses its digests, and keeps its numbers") {
  CHECK(ctl::hide_digests_in(R"({"point":"0123456789abcdef","id":"1234567890123456"})") ==
        R"({"point":"[hidden]","id":"[hidden]"})");
  CHECK(ctl::hide_digests_in("https:cd.iso?12345678901234567890@x, vm1.0123456789abcdef") ==
        "https:cd.iso?[hidden]@x, vm1.[hidden]");
  for (const char* kept :
       {R"({"size": 1234567890123456,"load":[1.234567890123456e-05]})", "wwn-0x5000c500a1b2c3d4",
        "0123456789abcdef0123456789abcdef", "/srv/vm3-3daa99c86d2fec07-1.qcow2"}) {
    CHECK(ctl::hide_digests_in(kept) == kept);
  }
}

TEST_CASE("redaction: a step that did not replay as recorded still does not") {
  const auto files = failover();
  const auto segment =
      std::get<Segment>(parse_segment(std::ranges::max(files, {}, [](const RecordedFile& file) {
                                        return file.bytes.size();
                                      }).bytes));
  SegmentWriter writer;
  std::string forged = writer.begin(segment.head);
  std::size_t with_effects = 0;
  for (const RecordedStep& step : segment.steps) {
    forged += writer.add(step.input);
    if (!step.effects) continue;
    forged += writer.add(RecordedEffects{++with_effects == 1 ? Digest(1) : *step.effects});
  }
  CHECK(replay(files_of(redacted({forged})), {}).differences.size() == 1);
}

TEST_CASE("redaction: a segment in which a secret remains is omitted") {
  SimOptions options = recorded();
  options.adjust = [](Declarations& all) {
    inject_secrets(all);
    set_xml(all, "vm1", "<graphics passwd='hidden'/>");  // every replacement contains it
  };
  SimCluster cluster(options);
  REQUIRE(cluster.bootstrap() == "");
  const ctl::RedactedRecording recording = redacted(cluster.node(2).recording().segments());
  REQUIRE_FALSE(recording.problems.empty());
  CHECK(recording.problems.back() == notice::ctl_bundle_secret_remains);
  CHECK(content_of(files_of(recording)).find("hidden") == std::string::npos);
}

TEST_CASE("redaction: a damaged segment, or one of another version, is omitted") {
  const auto files = failover();
  RecordingHead head = std::get<Segment>(parse_segment(files[0].bytes)).head;
  head.product = "9.9.9";
  const ctl::RedactedRecording recording =
      redacted({"damaged", SegmentWriter().begin(head),
                SegmentWriter().begin({product_version(), 0, "no checkpoint"}), files[1].bytes});
  REQUIRE(recording.problems.size() == 3);
  CHECK(recording.problems[0] == notice::ctl_bundle_part_failed);
  CHECK(recording.problems[1] == notice::ctl_bundle_other_version);
  CHECK(recording.problems[2] == notice::ctl_bundle_part_failed);
  REQUIRE(recording.segments.size() == 1);
  CHECK(replay(files_of(recording), {}).equal());
}

TEST_CASE("redaction: a text loses the known values, even overlapping ones, and passwords") {
  const ctl::KnownSecrets secrets({"abcdef", "abcdefgh", "efghijkl", "short"});
  CHECK(secrets.hide_in("1 abcdefghijkl 2 abcdef") == "1 [hidden] 2 [hidden]");
  CHECK(secrets.hide_in("short abcde") == "short abcde");
  CHECK(secrets.hide_in("Token=x https://me:y@host") == "Token=[hidden] https://me:[hidden]@host");
  CHECK(secrets.occur_in("-abcdef"));
  CHECK_FALSE(secrets.occur_in("short abcde"));
}

}  // namespace replay_test
