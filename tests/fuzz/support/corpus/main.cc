// `fuzz_corpus FOLDER` writes the seed inputs that come from clusterd's own encoders, as
// FOLDER/TARGET/NAME. The other seeds are written by hand.
#include <filesystem>
#include <fstream>
#include <iostream>

#include "clusterd/adapters/control/protocol.h"
#include "clusterd/adapters/store/format.h"
#include "clusterd/base/assert.h"
#include "clusterd/codec/link_frames.h"
#include "clusterd/codec/record.h"
#include "clusterd/codec/recording.h"
#include "clusterd/codec/site_message.h"
#include "clusterd/codec/snapshot.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/notices/watchdog.h"
#include "clusterd/site/delta/data_protocol.h"
#include "fencing/storage/slots.h"
#include "tests/fuzz/support/fuzz.h"
#include "tests/support/disk_names.h"
#include "tests/unit/codec/samples.h"

using namespace clusterd;
using fuzz::chunk_of;

void fuzz_one(std::string_view) {}  // required by the linker, but never called

namespace {

class Corpus {
 public:
  explicit Corpus(std::filesystem::path folder) : folder_(std::move(folder)) {}

  void add(const std::string& target, const std::string& name, std::string_view bytes) const {
    std::filesystem::create_directories(folder_ / target);
    std::ofstream out(folder_ / target / name, std::ios::binary);
    out << bytes;
    CLUSTERD_ASSERT(out.good());
  }

 private:
  std::filesystem::path folder_;
};

std::string bytes_of(std::initializer_list<unsigned> values) {
  std::string bytes;
  for (const unsigned value : values) bytes += static_cast<char>(value);
  return bytes;
}

void add_wire(const Corpus& corpus) {
  for (const Message& message : test::sample_messages()) {
    corpus.add("wire", "message-" + std::to_string(message.body.index()), encode(message));
  }
  const auto advance = encode(test::sample_of(Tick{}));
  corpus.add("wire", "record", encode_record(NodeId(4), advance));
  corpus.add("wire", "fragment", encode(Fragment{Incarnation(3), 9, 1, 3, "piece"}));
  const Notice nested = notice::watchdog_cannot_be_disarmed(
      std::vector<Notice>{notice::watchdog_wait_remaining(Duration(1500)),
                          notice::watchdog_disarmed(Bytes{4096}, std::nullopt)});
  corpus.add("wire", "notice", encode(test::sample_of(Demote{NodeId(2), Incarnation(5), nested})));
}

std::string step(unsigned value, unsigned number, unsigned total, std::string_view bytes) {
  return bytes_of({value, number, total}) + chunk_of(bytes);
}

void add_fragments(const Corpus& corpus) {
  corpus.add("fragments", "in-order",
             step(0, 0, 3, "aa") + step(0, 1, 3, "bb") + step(0, 2, 3, "c"));
  corpus.add("fragments", "two-senders",
             step(0, 0, 2, "a") + step(1, 0, 2, "x") + step(0, 1, 2, "b") + step(1, 1, 2, "y"));
  corpus.add("fragments", "view-change",
             step(4, 0, 2, "a") + bytes_of({255}) + step(4, 1, 2, "b") + step(4, 0, 1, "c"));
}

// Most seeds are snapshot bodies, to which the target adds the header and the checksum.
void add_snapshots(const Corpus& corpus) {
  const auto body = [](const ClusterState& state) { return encode_state(state).substr(14); };
  corpus.add("snapshot", "blank", body({}));
  ClusterState state = test::ClusterBuilder()
                           .node("n1")
                           .node("n2")
                           .backup("n3")
                           .vm("web1", {.on = "n1"})
                           .lose("n1")
                           .build();
  corpus.add("snapshot", "lost-node", body(state));
  state.config = merge({}, test::sample_declarations());
  const Notice confirmation = notice::external_message("bmc-n1 reports off");
  HistoryEvent event{1,
                     ClusterTime{1767225600123},
                     EventKind::node_dead,
                     NodeId(1),
                     {},
                     notice::watchdog_reset_node("n1", confirmation),
                     {},
                     {{"bmc-n1", Outcome::done}}};
  state.history[1] = event;
  FailoverRecord& failover = state.failovers[1];
  failover.id = 1;
  failover.fenced[NodeId(1)] = ClusterTime{1767225600123};
  failover.confirmation[NodeId(1)] = confirmation;
  failover.vms[VmId{test::numbered_uuid(3, 1)}] = VmRecovery{};
  corpus.add("snapshot", "failover", body(state));
  corpus.add("snapshot", "whole-file", encode_state(state));
}

void add_store(const Corpus& corpus) {
  const std::string record = encode_record(NodeId(4), encode(test::sample_of(Tick{})));
  const std::string three = chunk_of(record) + chunk_of("second") + chunk_of("");
  corpus.add("store", "whole", bytes_of({1, 3, 3}) + three);
  corpus.add("store", "changed-byte", bytes_of({1, 3, 2}) + three + bytes_of({1, 4, 48, 0, 1}));
  corpus.add("store", "changed-position", bytes_of({1, 3, 2}) + three + bytes_of({1, 0, 16, 0, 1}));
  corpus.add("store", "torn", bytes_of({1, 3, 1}) + three + bytes_of({2, 40, 48, 0}));
  corpus.add("store", "longer", bytes_of({1, 3, 3}) + three + bytes_of({3, 0, 0, 0, 0, 9, 9, 9}));
  corpus.add("store", "snapshot", store::encode_snapshot(store::StoreGeneration(2), "state"));
}

// Adds a complete recording, and the payloads of its frames as chunks.
void add_recordings(const Corpus& corpus) {
  SegmentWriter writer;
  const Message message = test::sample_of(Tick{});
  std::string bytes = writer.begin({"0.1.0", 7, "checkpoint"});
  bytes += writer.add(
      RecordedEvent{Instant(Duration(1000)), Delivered{{NodeId(1), 7}, message, Digest(4)}});
  bytes += writer.add(RecordedEffects{Digest(5)});
  bytes += writer.add(RecordedEvent{Instant(Duration(1500)), InputsDrained{}});
  corpus.add("recording", "whole-file", bytes);
  FrameEnd end{8, digest_of(std::string_view(bytes).substr(0, 8))};
  std::string chunks;
  while (const auto frame = next_frame(bytes, end)) chunks += chunk_of(*frame);
  corpus.add("recording", "frames", chunks);
}

void add_ipc(const Corpus& corpus) {
  ApplyConfiguration change;
  change.upsert = test::sample_declarations();
  const std::vector<ControlRequest> requests{
      GetStatus{},
      ExplainVm{"web1"},
      GetHistory{7, ClusterTime{1}, "web1", "n1"},
      GetFailovers{3},
      change,
      VmCommand{"web1", VmCommandKind::restart, true},
      WhatIf{{"n1", "n2"}},
      NodeCommand{"n1", NodeCommandKind::confirm_dead, true}};
  for (const auto& request : requests) {
    const std::string name = "request-" + std::to_string(request.index());
    corpus.add("ipc", name, control::encode(request).substr(control::kHeaderSize));
  }
  const std::string message = control::encode(requests.back());
  corpus.add("ipc", "framed", chunk_of(message));
  const std::string reply = control::encode(
      ControlReply{ReplyCode::rejected, {notice::watchdog_not_armed("n1")}, "{}", true});
  corpus.add("ipc", "reply", reply.substr(control::kHeaderSize));
  corpus.add("ipc", "two-frames", chunk_of(reply.substr(0, 5)) + chunk_of(reply.substr(5) + reply));
  corpus.add("ipc", "claims-too-much",
             chunk_of(message.substr(0, control::kHeaderSize - 1) + "\x7f"));
}

// The seed omits the zero padding, which the target adds.
void add_slot(const Corpus& corpus) {
  const NodeBoot host{NodeId(2), BootId{test::numbered_uuid(4, 2)}};
  std::string block =
      storage::encode_slot({ClusterId{test::numbered_uuid(1, 1)}, host, 71, 1767225600000});
  block.resize(block.find_last_not_of('\0') + 1);
  corpus.add("slot", "heartbeat", block);
}

void add_deltas(const Corpus& corpus) {
  site::PartBuilder builder;
  builder.add_block(0, 0, std::string(site::kDeltaBlock, 'a'));
  builder.add_zeros(0, 2 * site::kDeltaBlock, site::kDeltaBlock);
  builder.add_block(1, site::kDeltaBlock, "the end");
  const site::DiskSizes disks{{"vda", 4 * site::kDeltaBlock}, {"vdb", site::kDeltaBlock + 7}};
  site::PutPart put{test::with_disk_ids({"b", "a", ClusterTime{1767225600000}, disks}), 0,
                    builder.take(), true};
  put.firmware[FirmwareKind::uefi] = site::pack_firmware("variables").value();
  const VmId vm{test::numbered_uuid(5, 1)};
  corpus.add("delta", "part", site::encode_data_request({"shop", 0, vm, put}));
  corpus.add("delta", "query",
             site::encode_data_request({"shop", 0, vm, site::QueryHashes{"vda", {0, 1}}}));
  corpus.add("delta", "reply",
             site::encode_data_reply({site::DataCode::ok, "", {"a", disks}, {0, 1, {{0, {1}}}}}));
}

void add_site_messages(const Corpus& corpus) {
  const VmId vm{test::numbered_uuid(5, 1)};
  SiteMessage message{SiteView{Digest(1), LogIndex(7), Digest(2), Digest(3)}};
  message.view->plans["shop"].vms[vm] = {};
  message.offers.statuses["mail"] = {Digest(4), false, {notice::watchdog_not_armed("n1")}};
  corpus.add("site_message", "view", encode(message));
  Declarations& offered = message.offers.offer.emplace(PlanOffer{"shop", Digest(5)}).declarations;
  offered.recovery_plans["shop"] = {.site = "south",
                                    .vms = {"web"},
                                    .disks = {{"/srv/vms/", "/srv/replicas/"}},
                                    .bridges = {{"br0", "br-south"}}};
  offered.vms["web"].domain.xml = Digest(6);
  offered.domain_xml[Digest(6)] =
      "<domain type='kvm'><name>web</name><uuid>" + vm.str() +
      "</uuid><memory unit='MiB'>256</memory><vcpu>1</vcpu><os><type>hvm</type></os><devices>"
      "<disk type='file' device='disk'><driver name='qemu' type='raw' cache='none'/>"
      "<source file='/srv/vms/web.raw'/><target dev='vda' bus='virtio'/></disk>"
      "<interface type='bridge'><mac address='52:54:00:00:00:01'/><source bridge='br0'/>"
      "</interface></devices></domain>";
  corpus.add("site_message", "offer", encode(message));
}

void add_link_frames(const Corpus& corpus) {
  const AttachSatellite request{NodeId(4), MachineId{test::numbered_uuid(4, 4)},
                                BootId{test::numbered_uuid(2, 4)}, Incarnation(7)};
  corpus.add("link_frames", "greeting", link::encode_to_relay(link::Greeting{{}, {}, request}));
  corpus.add("link_frames", "poll", link::encode_to_relay(link::Poll{3, Instant{}}));
  corpus.add("link_frames", "refusal",
             link::encode_to_satellite(link::Refusal{notice::watchdog_not_armed("n1")}));
  corpus.add("link_frames", "progress", link::encode_to_satellite(RelayProgress{}));
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 2) {
    std::cerr << "usage: fuzz_corpus FOLDER\n";
    return 2;
  }
  const Corpus corpus(argv[1]);
  add_wire(corpus);
  add_fragments(corpus);
  add_snapshots(corpus);
  add_store(corpus);
  add_recordings(corpus);
  add_ipc(corpus);
  add_slot(corpus);
  add_deltas(corpus);
  add_site_messages(corpus);
  add_link_frames(corpus);
  return 0;
}
