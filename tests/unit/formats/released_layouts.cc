// Compares the names, types and positions in each binary format with those of earlier releases.

#include "clusterd/adapters/console/peer.h"
#include "clusterd/adapters/control/protocol.h"
#include "clusterd/adapters/corosync/path_meter.h"
#include "clusterd/codec/site_message.h"
#include "clusterd/codec/wire.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/state.h"
#include "clusterd/runtime/bridge_probe.h"
#include "clusterd/site/delta/data_protocol.h"
#include "clusterd/site/journal/files/delta_log.h"
#include "fencing/storage/heartbeat_protocol.h"
#include "fencing/storage/slots.h"
#include "resource-agents/block/capture/capture_record.h"
#include "tests/support/catch.h"
#include "tests/unit/formats/layout_listing.h"
#include "tests/unit/formats/releases.h"

namespace released_layouts_test {

using namespace clusterd;
using namespace clusterd::storage;
using namespace clusterd::test;

namespace {

template <class... Ts>
SampleLines layout_of(Growth growth) {
  LayoutListing listing(growth);
  (listing.add<Ts>("root"), ...);
  return listing.lines();
}

}  // namespace

TEST_CASE("formats: messages and the state grow only with a new feature level") {
  check_kept("layout-cluster.txt", layout_of<Message, ClusterState>(Growth::by_level));
  check_kept("layout-site.txt", layout_of<SiteMessage>(Growth::by_level));
}

TEST_CASE("formats: structs without a level, a length or a version never change") {
  check_kept("layout-fixed.txt",
             layout_of<Fragment, Slot, site::DeltaPart, block::CaptureRecord, corosync::LinkProbe,
                       BridgeFrame, console::PeerRequest, LoadCurves>(Growth::never));
}

TEST_CASE("formats: the records of a journal grow only at their end") {
  check_kept("layout-journal.txt", layout_of<site::ReplicaRecord>(Growth::freely));
}

// These protocols ignore known_at, so a new configuration key changes those that carry it.
TEST_CASE("formats: a protocol changes only together with its version") {
  check_kept("layout-control.txt",
             layout_of<ControlRequest, ControlReply, StatusReport, TaskListReport, StorageReport,
                       SnapshotListReport>(Growth::never),
             "version " + std::to_string(control::kVersion));
  check_kept("layout-delta.txt", layout_of<site::DataRequest, site::DataReply>(Growth::never),
             std::string("version ") + site::kDataPath);
  check_kept("layout-heartbeat.txt", layout_of<HeartbeatRequest, HeartbeatReply>(Growth::never),
             "version " + std::to_string(kHeartbeatVersion));
}

TEST_CASE("formats: a layout has the name, the type and the position of each part") {
  const SampleLines expected{"Fragment 01 value: uint64",      "Fragment 02 number: uint32",
                             "Fragment 03 total: uint32",      "Message.body 00 Hello",
                             "NoticePartKind 01 text",         "HealthPolicy has 10 at level 1",
                             "HealthPolicy has 11 at level 2", "HealthPolicy yaml repair.timeout"};
  CHECK(lost_lines(expected, layout_of<Fragment, Message>(Growth::by_level)) == SampleLines{});
  CHECK(lost_lines({"Fragment 02 total: uint32"}, layout_of<Fragment>(Growth::never)).size() == 1);
}

}  // namespace released_layouts_test
