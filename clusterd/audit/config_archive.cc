#include "clusterd/audit/config_archive.h"

#include "clusterd/adapters/history/version_file.h"
#include "clusterd/audit/describe.h"
#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/model/serialization.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/audit.h"
#include "clusterd/notices/daemon.h"

namespace clusterd::audit {
namespace {

constexpr std::size_t kMaxWaitingVersions = 64;
constexpr std::size_t kMaxWaitingQueries = 16;
constexpr Duration kSaveRetry{10'000};
// The VMs are spread over this many parts, so that the change of one VM writes little.
constexpr std::uint64_t kVmParts = 128;

struct Authorship {
  ClusterTime at;
  std::string by{};
  std::optional<Notice> changes{};
};

// Only the time is known for a change by another site, or if the event has left the state.
Authorship authorship_of(const ClusterState& state) {
  for (auto entry = state.history.rbegin(); entry != state.history.rend(); ++entry) {
    const HistoryEvent& event = entry->second;
    const auto& parts = event.notice.parts;
    if (event.notice != notice::config_changed || parts.size() < 3) continue;
    if (std::cmp_not_equal(parts[1].number, state.config.version.value)) break;
    return {event.date(), event.by, Notice{{parts.begin() + 2, parts.end()}}};
  }
  return {state.time};
}

std::uint64_t part_of(const std::string& vm) {
  return digest_of(vm).value % kVmParts;
}

// Each part is a Declarations in the layout that later versions of clusterd can read. The part
// kVmParts has everything but the VMs.
std::string encode_part(const Configuration& config, std::uint64_t index,
                        const std::vector<VmDeclarations::const_iterator>& vms) {
  Declarations part;
  if (index == kVmParts) {
    part.cluster = config.cluster;
    for_each_section([&](const auto& row) {
      if (row.id != ConfigSection::vms) part.*row.declared = config.*row.stored;
    });
  }
  for (const auto& vm : vms) {
    part.vms.adopt(vm);
    const auto xml = config.domain_xml.find(vm->second.domain.xml);
    if (xml != config.domain_xml.end()) part.domain_xml.adopt(xml);
  }
  SizedSink sink;
  write(sink, part);
  return std::move(sink).take();
}

using PartDigests = std::map<std::uint64_t, Digest>;

// Returns the parts, which refer to `config`. `digests` describes the parts of `before`, and is
// updated. Only the parts that differ are encoded.
std::vector<history::VersionPart> split_configuration(const Configuration& config,
                                                      const Configuration& before,
                                                      PartDigests& digests) {
  digests.erase(kVmParts);
  for_each_difference(before.vms, config.vms,
                      [&](const std::string& name, auto*, auto*) { digests.erase(part_of(name)); });
  std::map<std::uint64_t, std::vector<VmDeclarations::const_iterator>> members{{kVmParts, {}}};
  for (auto vm = config.vms.begin(); vm != config.vms.end(); ++vm) {
    members[part_of(vm->first)].push_back(vm);
  }
  std::vector<history::VersionPart> parts;
  for (auto& part : members) {
    const std::uint64_t index = part.first;
    auto content = [&config, index, vms = std::move(part.second)] {
      return encode_part(config, index, vms);
    };
    if (!digests.contains(index)) digests[index] = digest_of(content());
    parts.push_back({digests.at(index), std::move(content)});
  }
  return parts;
}

}  // namespace

// The worker's part. The file is open only during a call, so a repaired disk needs no restart.
class ConfigArchive::Disk {
 public:
  Disk(std::string file, std::string node) : path_(std::move(file)), node_(std::move(node)) {}

  Status save(const ClusterId& cluster, const Configuration& config, Authorship author) {
    const bool unchanged = config == saved_;
    const Configuration before = std::exchange(saved_, config);
    if (unchanged) return ok_status();
    if (!author.changes && before.version.next() == config.version) {
      author.changes = summarize_changes(before, config);
    }
    const Json summary{{"version", config.version.value},
                       {"at", format_time(author.at)},
                       {"by", author.by.empty() ? Json() : Json(author.by)},
                       {"changes", notice_json(author.changes)}};
    auto file = history::VersionFile::open(path_);
    const Status stored = file ? std::move(file).value().store(
                                     {cluster.str(), config.version.value,
                                      summary.dump(-1, ' ', true, Json::error_handler_t::replace),
                                      split_configuration(config, before, digests_)})
                               : Status(file.error());
    if (!stored) {
      saved_ = before;
      digests_.clear();
    }
    return stored;
  }

  ControlReply read(const GetConfigurationHistory& wanted) const {
    auto opened = history::VersionFile::open(path_);
    if (!opened) return unreadable(opened.error());
    history::VersionFile file = std::move(opened).value();
    const auto found = wanted.version ? file.parts(wanted.version->value) : file.summaries();
    if (!found) return unreadable(found.error());
    if (wanted.version) return assemble(*wanted.version, found.value());
    return {ReplyCode::done,
            {},
            R"({"node":)" + Json(node_).dump() + R"(,"versions":[)" + joined(found.value(), ",") +
                "]}"};
  }

 private:
  ControlReply unreadable(const Error& error) const {
    return {ReplyCode::rejected, {notice::audit_unreadable(path_, error.message)}};
  }

  ControlReply assemble(ConfigVersion version, const std::vector<std::string>& parts) const {
    if (parts.empty()) {
      return {ReplyCode::rejected, {notice::config_version_not_kept(version.value, node_)}};
    }
    Configuration config;
    config.version = version;
    for (const std::string& bytes : parts) {
      const auto part = from_bytes<Declarations>(bytes, Layout::sized);
      if (!part) return unreadable({"this version is damaged"});
      config = merge(config, *part);
    }
    return {ReplyCode::done, {}, serialized(config)};
  }

  const std::string path_;
  const std::string node_;
  Configuration saved_;
  PartDigests digests_;  // of some parts of `saved_`
};

ConfigArchive::ConfigArchive(Loop& loop, std::string file, std::string node,
                             std::function<void()> on_alarm)
    : loop_(loop),
      on_alarm_(std::move(on_alarm)),
      disk_(std::make_shared<Disk>(std::move(file), sanitize_line(node))),
      worker_(loop) {}

bool ConfigArchive::update(const ClusterState& state) {
  const std::tuple now{state.cluster, state.position.epoch, state.config.version};
  if (std::exchange(seen_, now) == now) return false;
  if (state.config.version == ConfigVersion{}) return true;
  if (waiting_ >= kMaxWaitingVersions) {
    on_saved(Error{"the disk is too slow"});
    return true;
  }
  ++waiting_;
  worker_.submit([this, disk = disk_, cluster = state.cluster, config = without_memos(state.config),
                  author = authorship_of(state)] {
    return [this, saved = disk->save(cluster, config, author)] {
      --waiting_;
      on_saved(saved);
    };
  });
  return true;
}

void ConfigArchive::on_saved(const Status& saved) {
  std::optional<Notice> alarm;
  if (!saved) {
    alarm = notice::alarm_config_history_unwritable(saved.error().message);
    loop_.cancel_timer(retry_);
    retry_ = loop_.add_timer(kSaveRetry, [this] { seen_ = {}; });
  }
  if (std::exchange(alarm_, alarm) != alarm) on_alarm_();
}

void ConfigArchive::query(const GetConfigurationHistory& wanted,
                          std::function<void(const ControlReply&)> done) {
  if (waiting_ >= kMaxWaitingQueries) {
    return done({ReplyCode::unavailable, {notice::control_too_many_host_queries()}});
  }
  ++waiting_;
  worker_.submit([this, disk = disk_, wanted, done] {
    return [this, done, reply = disk->read(wanted)] {
      --waiting_;
      done(reply);
    };
  });
}

}  // namespace clusterd::audit
