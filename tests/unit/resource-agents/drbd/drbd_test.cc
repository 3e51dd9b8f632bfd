// The parts of the DRBD adapter that need no kernel module. The lab tests cover the rest.
#include <stdlib.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "clusterd/os/child_process.h"
#include "clusterd/os/file.h"
#include "resource-agents/drbd/drbd_mirrors.h"
#include "resource-agents/drbd/host_check.h"
#include "resource-agents/drbd/local_copy.h"
#include "resource-agents/drbd/proc_status.h"
#include "resource-agents/drbd/settings.h"
#include "resource-agents/drbd/volume_stamp.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace drbd_test {

using namespace clusterd;
using namespace clusterd::drbd;

namespace {

constexpr const char* kStatus = R"(version: 8.4.11 (api:1/proto:86-101)
srcversion: 38031647EEF756E2E7AF5CF

 1: cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   s-----
    ns:0 nr:0 dw:4 dr:0 al:1 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:12
 2: cs:Unconfigured
 3: cs:WFBitMapT ro:Secondary/Primary ds:Outdated/UpToDate C r----s
    ns:0 nr:0 dw:0 dr:0 al:0 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:8589934592
 4: cs:WFConnection ro:Secondary/Unknown ds:Consistent/DUnknown C r-----

100: cs:VerifyS ro:Primary/Secondary ds:UpToDate/UpToDate C r-----
    ns:0 nr:0 dw:0 dr:9 al:0 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:0
    [>....................] verified:  0.5% (8152/8192)M
    finish: 0:03:20 speed: 40,960 (40,960) want: 40,960 K/sec
)";

std::string replaced(std::string text, const std::string& from, const std::string& to) {
  return text.replace(text.find(from), from.size(), to);
}

// Starts the handler of the resource file as drbdadm does, with kStatus in place of /proc/drbd.
ChildProcess start_handler(const MirrorFiles& files, std::uint32_t minor) {
  const std::string status = files.path("status");
  if (!path_exists(status)) std::ofstream(status) << kStatus;
  const std::string text = resource_text(files, {.minor = minor});
  const std::size_t begin = text.find('"', text.find("fence-peer")) + 1;
  const std::string script = text.substr(begin, text.find('"', begin) - begin);
  return std::get<ChildProcess>(ChildProcess::spawn(
      {.command = {"/bin/sh", "-c", replaced(script, kProcStatus, status)},
       .environment = {"PATH=/usr/bin:/bin", "DRBD_RESOURCE=" + files.mirror}}));
}

int exit_status(ChildProcess&& handler) {
  return handler.wait(Duration(60000), [](std::string_view) {}).value().code;
}

}  // namespace

TEST_CASE("The states and counters of each DRBD device are read") {
  const DeviceStates states = parse_proc_status(kStatus).value();
  using enum MirrorDisk;
  CHECK(states.at(1) ==
        MirrorFacts{.disk = up_to_date, .primary = true, .suspended = true, .out_of_sync = 12288});
  CHECK(states.at(2) == MirrorFacts{});
  CHECK(states.at(3) == MirrorFacts{.disk = outdated,
                                    .peer_disk = up_to_date,
                                    .link = MirrorLink::sync_target,
                                    .peer_primary = true,
                                    .out_of_sync = 1ULL << 43});
  CHECK(states.at(4) == MirrorFacts{.disk = consistent, .link = MirrorLink::connecting});
  CHECK(states.at(100).link == MirrorLink::verifying);
  CHECK(states.at(100).unverified == 8152ULL << 20);
}

TEST_CASE("Another DRBD version or an unknown state is an error") {
  CHECK_FALSE(parse_proc_status("version: 9.2.8 (api:2/proto:86-122)\n").ok());
  for (const char* word : {"StandAlone", "Primary", "UpToDate", "DUnknown", "s-----", "oos:12"}) {
    CHECK_FALSE(parse_proc_status(replaced(kStatus, word, "other")).ok());
  }
}

TEST_CASE("DRBD's fence-peer handler succeeds only with the permit of its mirror") {
  const test::TemporaryFolder folder;
  const MirrorFiles files{folder.path, "m1"};
  REQUIRE(set_permit({folder.path, "m2"}, true).ok());
  ChildProcess waiting = start_handler(files, 1);
  CHECK(exit_status(start_handler(files, 4)) == 1);    // a promotion
  CHECK(exit_status(start_handler(files, 100)) == 1);  // connected again
  REQUIRE_FALSE(waiting.wait(Duration(300), [](std::string_view) {}).has_value());
  REQUIRE(set_permit(files, true).ok());
  CHECK(exit_status(std::move(waiting)) == 7);
  CHECK(exit_status(start_handler(files, 4)) == 7);
  REQUIRE(set_permit(files, false).ok());
  CHECK(exit_status(start_handler(files, 4)) == 1);
}

TEST_CASE("A DRBD secret needs a key, and differs for each key and mirror") {
  const test::TemporaryFolder folder;
  const std::string key = folder.path + "/authkey";
  CHECK_FALSE(derive_secret(key, "m1").ok());
  std::ofstream(key) << "short";
  CHECK_FALSE(derive_secret(key, "m1").ok());
  std::ofstream(key) << std::string(256, 'a');
  const std::string secret = derive_secret(key, "m1").value();
  // Nodes with different versions must derive the same secret.
  CHECK(secret == "f16144d6d1a96f04cb8bb690956b50153fb8a26a8782d2160afe4c80cd91ba4");
  CHECK(secret != derive_secret(key, "m2").value());
  std::ofstream(key) << std::string(256, 'b');
  CHECK(secret != derive_secret(key, "m1").value());
}

TEST_CASE("A DRBD permit survives a restart, and is reported until its mirror is removed") {
  struct Names final : Sink<MirrorEvent> {
    std::vector<std::string> seen;
    void on_posted(MirrorEvent event) override { seen.push_back(std::get<0>(event).mirror); }
  } names;
  const test::TemporaryFolder folder;
  const MirrorFiles files{folder.path + "/mirrors", "web.1"};
  REQUIRE(set_permit(files, true).ok());
  { const DrbdMirrors adapter({files.directory, "", {}}, names); }
  CHECK(names.seen == std::vector<std::string>{"web.1"});
  CHECK(path_exists(files.permit()));
  CHECK(LocalCopy(files, "", folder.path).perform(MirrorAction::remove).ok());
  CHECK(std::filesystem::is_empty(files.directory));
}

TEST_CASE("drbd: an error of drbdadm is not quoted, because it may contain a secret") {
  const test::TemporaryFolder folder;
  const MirrorEnd end{.address = "hidden", .volume_group = "vg"};
  const Status installed = install_resource_file({folder.path, "m"}, {1, 7789, 0, end, end});
  REQUIRE_FALSE(installed.ok());
  CHECK(installed.error().message.find("hidden") == std::string::npos);
}

TEST_CASE("The check of a host finds a problem if nft is missing or fails") {
  const test::TemporaryFolder folder;
  const auto has_filter_problem = [&] {
    const std::string path = ::getenv("PATH");
    ::setenv("PATH", folder.path.c_str(), 1);
    const HostFindings found = check_host("");
    ::setenv("PATH", path.c_str(), 1);
    return std::ranges::any_of(found.problems, [](const Notice& problem) {
      return problem.code() == "doctor_drbd_filter_unusable";
    });
  };
  CHECK(has_filter_problem());
  // The result of the real program depends on the kernel and on the user's privileges.
  const std::string nft = folder.path + "/nft";
  for (const int status : {1, 0}) {
    std::ofstream(nft) << "#!/bin/sh\nexit " << status << "\n";
    std::filesystem::permissions(nft, std::filesystem::perms::owner_all);
    CHECK(has_filter_problem() == (status != 0));
  }
}

TEST_CASE("A disk probe reports a read that hangs, without waiting for it or calling it failed") {
  const test::TemporaryFolder folder;
  const std::string device = folder.path + "/fifo";  // it cannot be opened without a writer
  REQUIRE(::mkfifo(device.c_str(), 0600) == 0);
  DiskProbe probe;
  const DiskProbe::Clock::time_point start;
  for (const int seconds : {0, 29, 30, 600}) {
    CHECK_FALSE(probe.poll(device, start + std::chrono::seconds(seconds)));
    CHECK(probe.status().ok() == (seconds < 30));
    CHECK(probe.is_hung() == (seconds >= 30));
    CHECK_FALSE(probe.is_readable());
  }
}

TEST_CASE("A disk probe reports each failed read once, and keeps its error") {
  const test::TemporaryFolder folder;
  DiskProbe probe;
  bool has_failed = false;
  for (int round = 0; round < 10000 && !has_failed; ++round)
    has_failed = probe.poll(folder.path, {});
  CHECK(has_failed);
  CHECK_FALSE(probe.poll(folder.path, {}));
  CHECK_FALSE(probe.status().ok());
  CHECK(probe.reads() == 0);
}

TEST_CASE("A disk probe counts the reads that have succeeded") {
  const test::TemporaryFolder folder;
  const std::string device = folder.path + "/disk";
  std::ofstream(device) << std::string(4096, 'x');
  DiskProbe probe;
  for (const unsigned read : {1U, 2U}) {
    const auto now = DiskProbe::Clock::time_point() + std::chrono::seconds(10 * read);
    for (int round = 0; round < 10000 && probe.reads() < read; ++round) {
      REQUIRE_FALSE(probe.poll(device, now));
    }
    CHECK(probe.reads() == read);
  }
}

TEST_CASE("A volume stamp reveals an earlier image of its volume, also after a restart") {
  const test::TemporaryFolder folder;
  const StampPlace place{folder.path + "/metadata", kStampSize, VolumeId(7)};
  const std::string record = folder.path + "/mirrors/m.stamp";
  const auto image = [&] { return read_file(place.device).value().value(); };
  const auto restore = [&](const std::string& bytes) { std::ofstream(place.device) << bytes; };
  const auto stamp_once = [&] {
    const auto recorded = [&] { return read_file(record).value().value_or(""); };
    const std::string before = recorded();
    VolumeStamp stamp(record);
    for (int round = 0; round < 10000 && recorded() == before; ++round) {
      REQUIRE(stamp.poll(place, {}).ok());
    }
    return image();
  };
  const std::string unstamped(2 * kStampSize, 'x');
  restore(unstamped);
  VolumeStamp stamp(record);
  CHECK_FALSE(stamp.check(place).value().is_rolled_back);
  const std::string first = stamp_once();
  const std::string second = stamp_once();
  CHECK(second.size() == unstamped.size());
  CHECK(second.starts_with(unstamped.substr(0, kStampSize)));
  for (const std::string& bytes : {unstamped, first, second}) {
    restore(bytes);
    CHECK(stamp.check(place).value().is_rolled_back == (bytes != second));
    CHECK(stamp.check(place).value().age.has_value() == (bytes == second));
  }
  REQUIRE(stamp.revoke().ok());
  CHECK(stamp.check(place).value().is_rolled_back);
  CHECK_FALSE(stamp.check({place.device, place.offset, VolumeId(8)}).value().is_rolled_back);
  CHECK_FALSE(stamp.check({place.device, 0, place.volume}).value().is_rolled_back);
  REQUIRE(stamp.forget().ok());
  CHECK_FALSE(stamp.check(place).value().age.has_value());
  CHECK_FALSE(stamp.check(place).value().is_rolled_back);
}

TEST_CASE("A volume stamp that could not be written is not recorded") {
  const test::TemporaryFolder folder;
  const std::string record = folder.path + "/m.stamp";
  VolumeStamp stamp(record);
  bool has_failed = false;
  for (int round = 0; round < 10000 && !has_failed; ++round) {
    has_failed = !stamp.poll({folder.path + "/missing", 0, VolumeId(7)}, {}).ok();
  }
  CHECK(has_failed);
  CHECK_FALSE(path_exists(record));
}

}  // namespace drbd_test
