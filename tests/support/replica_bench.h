// A ReceivingNode with one standby VM, the real clusterd-replicator and the real tools of QEMU.
#pragma once

#include <condition_variable>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <sstream>
#include <thread>

#include "clusterd/base/prng.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/os/tool.h"
#include "clusterd/site/delta/data_protocol.h"
#include "clusterd/site/journal/files/delta_log.h"
#include "clusterd/site/journal/receiving_node.h"
#include "tests/support/catch.h"
#include "tests/support/disk_names.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::test {

using DiskContents = std::map<std::string, std::string>;  // by name; see disk_names.h

class ReplicaBench {
 public:
  static constexpr std::uint64_t kBlock = site::kDeltaBlock;
  static constexpr Duration kTimeout{60'000};

  explicit ReplicaBench(const std::string& format = "raw") {
    std::filesystem::create_directory(folder.path + "/replicas");
    std::ofstream(folder.path + "/key") << std::string(256, 'k');
    std::filesystem::permissions(folder.path + "/key", std::filesystem::perms::owner_read);
    options.uri = "test:///default";
    options.scratch_dir = folder.path + "/scratch";
    options.state_dir = options.run_dir = folder.path;
    options.firmware = {folder.path + "/key", folder.path, folder.path};
    options.log = [](const std::string&) {};
    plan.declaration = {.site = "north", .received = true};
    plan.site = {.journal_dir = folder.path + "/journal",
                 .allow_paths = {folder.path + "/replicas/"}};
    declare({"vda"}, format);
  }
  ~ReplicaBench() { stop(); }

  // The name of a disk's file shows its format, as the filter for domains requires.
  [[nodiscard]] std::string path(const std::string& name) const {
    const bool is_qcow2 = name.starts_with("vd") && format_ == "qcow2";
    return folder.path + "/replicas/" + prefix + name + (is_qcow2 ? ".qcow2" : "");
  }
  [[nodiscard]] std::string journal() const {
    return site::journal_path(plan.site.journal_dir, vm);
  }
  [[nodiscard]] site::JournalContent content() const {
    return site::read_journal(journal()).value().content.value();
  }
  [[nodiscard]] KeptVm& kept() { return plan.vms[vm]; }

  // Returns a domain with the disks `names`.
  [[nodiscard]] std::string domain_with(const std::vector<std::string>& names) const {
    std::string xml = "<domain type='qemu'><name>web</name><uuid>" + vm.str() +
                      "</uuid><memory>65536</memory><os><type machine='pc'>hvm</type><nvram>" +
                      path("vars") + "</nvram></os><devices>";
    for (const std::string& name : names) {
      xml += "<disk type='file'><driver type='" + format_ + "'/><source file='" + path(name) +
             "'/><target dev='" + target_of(name) + "'/></disk>";
    }
    return xml + "</devices></domain>";
  }
  [[nodiscard]] std::string target_of(const std::string& name) const {
    return targets.contains(name) ? targets.at(name) : name;
  }

  void declare(const std::vector<std::string>& names, const std::string& format) {
    format_ = format;
    kept().vm.name = "web";
    kept().vm.xml = domain_with(names);
    kept().vm.disks.disks.clear();
    for (const std::string& name : names) {
      kept().vm.disks.disks.push_back({id_of_disk(name), path(name), target_of(name), true});
    }
  }

  // Completes a part whose manifest gives the disks by name.
  [[nodiscard]] site::PutPart described(site::PutPart put) {
    put.manifest = with_disk_ids(put.manifest);
    for (PointDisk& disk : put.manifest.layout) disk.target = target_of(disk.target);
    for (const std::string& name : missing) {
      put.manifest.layout.push_back({id_of_disk(name), name, 0, PointDiskState::missing});
    }
    put.domain = running.value_or(kept().vm.xml);
    return put;
  }

  // Starts the node if necessary, and passes `plan` to it.
  void configure(const std::shared_ptr<void>& hold = nullptr) {
    if (!node) {
      runner = std::make_shared<block::JobRunner>(options, agent_);
      runner->set_cleaned_up();
      node.emplace(
          runner,
          [this, jobs = runner](ReplicationEvent event) {
            jobs->unless_closed([&] { take(std::move(event)); });
          },
          seed);
    }
    node->set_feature_level(feature_level);
    node->configure({.kept = {{"shop", plan}}, .members = members}, hold);
  }
  void stop() {
    if (runner) runner->close();
    node.reset();
  }

  // Repeats the request while the reply is `busy`.
  site::DataReply ask(decltype(site::DataRequest::action) action) {
    if (!node) configure();
    if (auto* put = std::get_if<site::PutPart>(&action)) *put = described(*put);
    const auto body = site::encode_data_request({"shop", plan.generation.value, vm, action});
    REQUIRE_FALSE(site::screen_data_request(body));
    site::DataReply reply;
    await([&] {
      reply = site::decode_data_reply(node->serve("north", body)).value();
      return reply.code != site::DataCode::busy;
    });
    UNSCOPED_INFO(reply.message);
    return reply;
  }

  // Asks for a new page with the hashes of the first `blocks` blocks.
  site::DataReply ask_hashes(const std::string& target, std::uint64_t blocks) {
    return ask(
        site::QueryHashes{key_of_disk(target), {0, blocks, kTimeout}, std::to_string(++queries_)});
  }

  // Sends the blocks whose hashes differ, in parts of `per_part` blocks. Returns the last reply.
  site::DataReply send(const DiskContents& disks, std::size_t per_part = 64) {
    site::DataReply reply = ask(site::QueryReplica{});
    if (reply.code != site::DataCode::ok) return reply;
    site::PutPart put{{"p" + std::to_string(++points_), reply.status.base, time, {}, is_final}};
    std::map<std::string, site::HashPage> pages;
    for (const auto& [target, data] : disks) {
      put.manifest.disks[target] = data.size();
      reply = ask_hashes(target, site::block_count(data.size()));
      if (reply.code != site::DataCode::ok) return reply;
      pages[target] = reply.page;
    }
    site::PartBuilder builder;
    std::uint32_t disk = 0;
    blocks_sent = 0;
    for (const auto& [target, data] : disks) {
      for (std::uint64_t offset = 0; offset < data.size(); offset += kBlock) {
        const std::string_view block = std::string_view(data).substr(offset, kBlock);
        site::HashPage& page = pages[target];
        if (site::hash_block(block, page.key) == page.hashes[offset / kBlock]) continue;
        builder.add_block(disk, offset, block);
        if (++blocks_sent % per_part != 0) continue;
        put.part = builder.take();
        reply = ask(put);
        if (reply.code != site::DataCode::ok) return reply;
        ++put.index;
      }
      ++disk;
    }
    put.part = builder.take();
    put.last = true;
    put.firmware = firmware;
    time = time + Duration(1000);
    return ask(put);
  }
  // Returns the time of the new point.
  ClusterTime replicate(const DiskContents& disks, std::size_t per_part = 64) {
    const ClusterTime sent = time;
    REQUIRE(send(disks, per_part).code == site::DataCode::ok);
    return sent;
  }

  ReplicationTaskEnded activate(std::optional<ClusterTime> point = {}, bool planned = false) {
    if (!node) configure();
    node->run({1, ReplicationTaskKind::activate, "shop", vm, point, planned});
    std::unique_lock lock(mutex_);
    REQUIRE(changed_.wait_for(lock, kTimeout, [&] { return ended_.has_value(); }));
    UNSCOPED_INFO(ended_->error.value_or(""));
    return *std::exchange(ended_, std::nullopt);
  }
  [[nodiscard]] std::optional<VmReplication> observed() {
    const std::lock_guard lock(mutex_);
    return observed_;
  }

  void forget_observed() {
    const std::lock_guard lock(mutex_);
    observed_.reset();
  }

  // Returns what a guest would read.
  [[nodiscard]] std::string read_disk(const std::string& target) const {
    const std::string copy = folder.path + "/copy";
    run({"qemu-img", "convert", "-U", "-f", format_, path(target), copy});
    return read(copy);
  }
  [[nodiscard]] static std::string read(const std::string& file) {
    std::ostringstream bytes;
    bytes << std::ifstream(file).rdbuf();
    return bytes.str();
  }
  static void run(const std::vector<std::string>& command) {
    const auto ran = run_tool(command, kTimeout, ToolStderr::captured);
    REQUIRE(ran);
    INFO(ran.value().output);
    REQUIRE(ran.value().succeeded);
  }
  [[nodiscard]] std::string noise(std::size_t size) {
    std::string bytes(size, '\0');
    for (char& byte : bytes) byte = static_cast<char>(random.next());
    return bytes;
  }
  static void await(const std::function<bool()>& condition) {
    const auto deadline = std::chrono::steady_clock::now() + kTimeout;
    while (!condition()) {
      if (std::chrono::steady_clock::now() > deadline) FAIL("the condition did not become true");
      std::this_thread::sleep_for(Duration(5));
    }
  }
  [[nodiscard]] static ClusterTime now() {
    const auto since = std::chrono::system_clock::now().time_since_epoch();
    return {std::chrono::duration_cast<Duration>(since).count()};
  }

  TemporaryFolder folder;
  const VmId vm{*Uuid::parse("00000000-0000-4000-8000-000000000001")};
  block::JobOptions options;
  KeptPlan plan;
  std::uint32_t feature_level = kFeatureLevel;
  std::optional<std::map<VmId, std::string>> members;
  std::string prefix;                             // of the disks' file names
  ClusterTime time = now() + Duration(-120'000);  // these six are for the next point
  bool is_final = false;
  site::PackedFirmware firmware;
  std::optional<std::string> running;          // the guest's domain, unless it is the declared one
  std::map<std::string, std::string> targets;  // of the disks whose names differ from them
  std::set<std::string> missing;
  std::size_t blocks_sent = 0;  // for the last point
  Prng random{1};
  block::SeedDisks seed;
  std::shared_ptr<block::JobRunner> runner;
  std::optional<site::ReceivingNode> node;

 private:
  // A standby VM has no guest.
  struct AbsentAgent final : libvirt::GuestAgent {
    void ping(VmId, Duration, ReplyHandler<libvirt::AgentAlive>) override {}
    void command(VmId, std::string, Duration, ReplyHandler<std::string>) override {}
    void addresses(VmId, Duration, ReplyHandler<std::vector<std::string>>) override {}
    void output(VmId, ReplyHandler<libvirt::GuestIoCounters>) override {}
  };

  void take(ReplicationEvent event) {
    const std::lock_guard lock(mutex_);
    if (auto* ended = std::get_if<ReplicationTaskEnded>(&event)) ended_ = *ended;
    if (auto* seen = std::get_if<ReplicationObserved>(&event)) observed_ = seen->replication;
    changed_.notify_all();
  }

  AbsentAgent agent_;
  std::string format_;
  int points_ = 0;
  int queries_ = 0;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::optional<ReplicationTaskEnded> ended_;
  std::optional<VmReplication> observed_;
};

}  // namespace clusterd::test
