// Tests the encoding of recordings, including damaged and truncated ones.
#include "clusterd/codec/recording.h"

#include <set>

#include "clusterd/base/prng.h"
#include "clusterd/notices/core.h"
#include "tests/support/catch.h"
#include "tests/unit/codec/samples.h"

namespace recording_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

std::vector<Event> guest_events(VmId vm) {
  return {
      GuestChecked{vm, 3, "web", CheckOutcome::busy, "timeout"},
      GuestRepaired{vm, 3, true, "exit code 0"},
      GuestRebooted{vm, "its watchdog reset it"},
      GuestResumed{vm},
      ReportCensus{NodeId(2), ClusterTime{5000}, {1, {vm}, {}, true, false}},
      GuestDisksSampled{vm, 3, 1200},
      DiagnosticsSaved{vm, "20270101T000000Z"},
  };
}

std::vector<Event> volume_events(const OpId& op) {
  return {VolumeJobProgressed{op, 40},
          DiskCopied{op, {{.source = "/dev/vg/web1-vda", .written = true}, {}, "<disk/>"}},
          VolumeJobEnded{op, VolumeOutcome::created, 1ULL << 30},
          PoolChecked{"nfs", {"", 1ULL << 40, 1ULL << 39}},
          VolumesSurveyed{{.revision = 7, .dependents = {{{"nfs", "base"}, "/srv/top"}}}}};
}

std::vector<Event> sample_events() {
  const VmId vm{numbered_uuid(3, 1)};
  const OpId op{Epoch(7), LogIndex(120)};
  const GroupMember n2{NodeId(2), 11};
  const QuorumFacts quorum{true, {{NodeId(2), 1}}, {{NodeId(2), "n2"}}, 1, true};
  const DomainObservation domain{vm, DomainState::paused_io_error, true, op};
  ClusterState state = ClusterBuilder().node("n1").vm("web1", {.on = "n1"}).lose("n1").build();
  ApplyConfiguration apply;
  apply.upsert = sample_declarations();
  std::vector<Event> events = {
      ViewChanged{{n2}, {NodeId(2), NodeId(3)}, quorum},
      QuorumChanged{quorum},
      InputsDrained{},
      InputsPending{},
      GroupStalled{},
      StoreSynced{LogIndex(5), false, "input/output error"},
      SnapshotArrived{4, state},
      SnapshotProgressed{},
      DomainChanged{vm, StopCause::crashed},
      DomainQueried{vm, 8, domain},
      DomainsListed{9, true, {domain}, {{64ULL << 30, 32}, "EPYC", "none"}},
      VmOperationEnded{op, vm, Outcome::done, DomainState::running, "ok"},
      HypervisorConnection{false, "connection reset"},
      PowerOperationEnded{op, NodeId(2), Outcome::done, {{"bmc", Power::off}}, {"bmc"}, "ok"},
      FenceTestEnded{ClientId(3), "{}", true},
      ClientRequest{ClientId(3), apply, "uid 0"},
      ClientGone{ClientId(3)},
      StopRequested{},
      MessageRejected{NodeId(2), "malformed"},
      PeersSilent{{NodeId(1), NodeId(3)}},
      WatchdogChanged{true, Instant(Duration(7000)), Duration(5000), Duration(3000), "iTCO_wdt"},
      RenewerReported{3, Instant(Duration(7000)), {}, {{NodeId(2), Instant{}}}, {true, false}},
      FirmwareCaptured{vm, 10, {{FirmwareKind::uefi, {"/vars"}}}, "no key"},
      FirmwareChanged{vm},
      FirmwareKeysChanged{},
      ReconfigurationEnded{op, vm},
      MirrorObserved{"m", 3, {.primary = true}, true, "EIO"},
      DevicesGuarded{DeviceGuard{"no space", {{"/dev/mapper/db", "vg-pool"}}}},
      Inspected{3, {.storages = {{"nfs", {"", {"web-vda.qcow2"}}}}}},
      ResourcesChecked{{{Digest(7), {CheckCause::missing, "no value", StorageIdentity{}, 4096}}}},
      StorageObserved{"san-a", false, "", {{NodeId(1), {{BootId{}, Presence::dead}, true}}}},
      CopyProgress{op, vm, 1ULL << 30, 1ULL << 29},
      ReportPair{vm, op, PairStatus::failed, "a checkpoint has failed"},
      LoadSampled{Duration(9000), Duration(70), Duration(5), {{vm, {Duration(800), 4096}}}},
      WallClockRead{ClusterTime{9000}, Instant(Duration(70))},
      CertificatesRead{{{"/etc/pki/CA/cacert.pem", std::nullopt}}},
      FaultsObserved{ConditionKind::sensor, {{"PSU 2", "no input"}}},
      BackupJobProgressed{op, {1ULL << 29, 1ULL << 30}},
      DisksRead{op},
      GuestThawed{vm, false, "timeout"},
      BackupJobEnded{op, {BackupError::repository_full, "no space left on device"}},
      BackupsCleanedUp{},
      RepositoryChecked{"vault", {BackupError::wrong_password, "no key", 5, 9}, Digest(4), {2049}},
      SiteContacted{"south", SiteView{Digest(1), LogIndex(7)}},
      SiteCertificateCreated{"south", Digest(3), SiteCertificate{"ca", "cert"}},
      SiteUnreachable{"south", "connection refused"},
      ReplicationConfigured{3},
      SatellitesListed{{{NodeId(4), {"s1", {"192.0.2.4"}}}}},
      SatellitesProbed{{NodeId(4)}, op},
      SatellitesConnected{{NodeId(4)}},
      RelayProgress{AttachmentId(7),
                    {LogIndex(9), LogIndex(8), LogIndex(64), Digest(2)},
                    Instant(Duration(5))},
      RelayLost{},
      NotifyFenced{{NodeId(4), {}}},
      ReplicationObserved{vm, {PlanGeneration(2), ClusterTime{9000}}},
      StoppedVmRead{vm, Generation(6), 2},
      ReplicationTaskEnded{4, "EIO"},
      SiteTestProgressed{op, {1, SiteTestResult{SiteTestOutcome::passed, "", {{"db"}}}}},
      OffersReceived{"north", {{"shop", {Digest(3), true}}}, StandbyPlan{"zoo", Digest(5)}},
      GuestAddressesChanged{vm, 2, {"192.0.2.7"}},
      GuestCommandEnded{vm, false, "exit code 1"},
      ResourceAgentEnded{"fs", AgentResult::failed, "timeout"},
      ReportNfsClient{{}, {{"192.0.2.9:2049", 2, "Linux NFSv4.2 n1"}}},
      NfsOwnerReleased{{op, {NodeId(2), {}}, {"192.0.2.9:2049"}}, NfsOutcome::failed, "no reply"},
      ReportDisks{vm, Generation(6), {{"vda", {DiskIo::hung, DiskLock::denied}}}},
      LocksReleased{vm, op, {"192.0.2.1:0/7"}, "Permission denied"}};
  for (const Event& event : volume_events(op)) events.push_back(event);
  for (const Event& event : guest_events(vm)) events.push_back(event);
  for (const Message& one : sample_messages()) events.push_back(Delivered{n2, one, Digest(6)});
  return events;
}

std::string bytes_of(const Event& event) {
  return SegmentWriter().add(RecordedEvent{Instant(), event});
}

// Returns a segment with one step for each event. Every second step has effects.
std::string sample_segment() {
  SegmentWriter writer;
  std::string bytes = writer.begin({"1.2.3", 40, "checkpoint"});
  std::uint64_t number = 0;
  for (const Event& event : sample_events()) {
    bytes += writer.add(RecordedEvent{Instant(Duration(++number)), event});
    if (number % 2 == 0) bytes += writer.add(RecordedEffects{Digest(number)});
  }
  return bytes;
}

const Segment& whole(const std::variant<Segment, std::string>& parsed) {
  if (const auto* problem = std::get_if<std::string>(&parsed)) FAIL(*problem);
  return std::get<Segment>(parsed);
}

}  // namespace

TEST_CASE("recording: events of every kind survive a round trip") {
  const auto events = sample_events();
  const auto parsed = parse_segment(sample_segment());
  const Segment& segment = whole(parsed);
  CHECK(segment.head.product == "1.2.3");
  CHECK(segment.head.steps == 40);
  CHECK(segment.head.checkpoint == "checkpoint");
  CHECK(segment.torn_bytes == 0);
  REQUIRE(segment.steps.size() == events.size());
  std::set<std::size_t> kinds;
  for (std::size_t i = 0; i < events.size(); ++i) {
    const RecordedStep& step = segment.steps[i];
    kinds.insert(step.input.event.index());
    INFO("event " << i);
    CHECK(bytes_of(step.input.event) == bytes_of(events[i]));
    CHECK(step.input.now == Instant(Duration(static_cast<int>(i) + 1)));
    CHECK(step.effects == (i % 2 == 1 ? std::optional(Digest(i + 1)) : std::nullopt));
  }
  CHECK(kinds.size() == std::variant_size_v<Event>);
}

TEST_CASE("recording: a lazy segment has the same steps and the same errors") {
  const std::string all = sample_segment();
  for (const std::size_t size : {std::size_t{3}, std::size_t{12}, all.size() / 2, all.size()}) {
    const std::string bytes = all.substr(0, size);
    const auto parsed = parse_segment(bytes);
    const auto indexed = LazySegment::parse(bytes);
    if (const auto* problem = std::get_if<std::string>(&parsed)) {
      CHECK(std::get<std::string>(indexed) == *problem);
      continue;
    }
    const Segment& segment = whole(parsed);
    const auto& lazy = std::get<LazySegment>(indexed);
    CHECK(lazy.head().checkpoint == segment.head.checkpoint);
    REQUIRE(lazy.steps() == segment.steps.size());
    for (std::size_t i = 0; i < lazy.steps(); ++i) {
      const RecordedStep step = lazy.step(i);
      CHECK(bytes_of(step.input.event) == bytes_of(segment.steps[i].input.event));
      CHECK(step.input.now == segment.steps[i].input.now);
      CHECK(step.effects == segment.steps[i].effects);
    }
  }
}

TEST_CASE("recording: a truncated tail is ignored, at any length") {
  const std::string bytes = sample_segment();
  std::size_t steps = 0;
  std::size_t rejected = 0;
  for (std::size_t size = 0; size <= bytes.size(); ++size) {
    const auto parsed = parse_segment(bytes.substr(0, size));
    if (const auto* segment = std::get_if<Segment>(&parsed)) {
      if (segment->steps.size() < steps) FAIL("fewer steps in more bytes, at " << size);
      steps = segment->steps.size();
    } else {
      ++rejected;
      if (steps != 0) FAIL("a truncated tail invalidates earlier steps, at " << size);
    }
  }
  CHECK(rejected < 100);  // only within the head
  CHECK(steps == sample_events().size());
}

TEST_CASE("recording: everything after a flipped bit is ignored") {
  const std::string bytes = sample_segment();
  const auto parsed = parse_segment(bytes);
  const Segment& intact = whole(parsed);
  Prng prng(3);
  for (int i = 0; i < 2000; ++i) {
    std::string damaged = bytes;
    const std::size_t at = prng.below(damaged.size());
    damaged[at] = static_cast<char>(damaged[at] ^ (1 << prng.below(8)));
    const auto again = parse_segment(damaged);
    const auto* segment = std::get_if<Segment>(&again);
    if (segment == nullptr) continue;
    if (segment->torn_bytes < bytes.size() - at) FAIL("a flipped bit at " << at << " is accepted");
    for (std::size_t n = 0; n < segment->steps.size(); ++n) {
      if (bytes_of(segment->steps[n].input.event) != bytes_of(intact.steps[n].input.event)) {
        FAIL("a flipped bit at " << at << " gives another event");
      }
    }
  }
}

TEST_CASE("recording: other files and invalid frames are rejected, each with its own error") {
  const auto error = [](std::string_view bytes) {
    return std::get<std::string>(parse_segment(bytes));
  };
  CHECK(error("") == error("hello, world"));
  // These frames are intact, but no writer produces them.
  FrameEnd end{8, digest_of("CLREC001")};
  std::string headless = "CLREC001";
  append_frame(headless, end, std::string("\x01 event", 7));
  SegmentWriter writer;
  std::string strange = writer.begin({"1", 0, ""});
  FrameEnd behind{8, digest_of("CLREC001")};
  REQUIRE(next_frame(strange, behind));
  append_frame(strange, behind, "\x09");
  CHECK(std::set{error(""), error("CLREC001"), error(headless), error(strange)}.size() == 4);
}

TEST_CASE("recording: different effects have different digests") {
  const LogLine line{notice::external_message("a")};
  const Effects start{line, SyncLog{LogIndex(4)}};
  const Effects reordered{SyncLog{LogIndex(4)}, line};
  CHECK(digest_of(start) == digest_of(Effects(start)));
  CHECK(digest_of(start) != digest_of(reordered));
  CHECK(digest_of(start) != digest_of(Effects{line, SyncLog{LogIndex(5)}}));
  CHECK(digest_of(start) != digest_of(Effects{}));
}

}  // namespace recording_test
