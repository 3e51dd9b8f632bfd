// What the adapter for satellites parses: the packets of a link, a UDP probe, and corosync.conf.
// runs: 20000
#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/adapters/corosync/sealed_datagram.h"
#include "clusterd/adapters/satellites/host_probe.h"
#include "clusterd/adapters/satellites/packets.h"
#include "clusterd/base/assert.h"
#include "clusterd/base/serialize.h"
#include "clusterd/codec/validate.h"
#include "tests/fuzz/support/fuzz.h"

using namespace clusterd;
using namespace clusterd::satellites;

namespace {

// The packets do not depend on how the stream is divided, and are encoded as they have arrived.
void check_packets(std::string_view stream) {
  constexpr std::size_t kMaxFrame = 4096;
  const auto whole = PacketReader(kMaxFrame).add(stream);
  if (!whole) return;
  PacketReader reader(kMaxFrame);
  std::vector<Packet> packets;
  for (std::size_t at = 0; at < stream.size(); at += 3) {
    for (Packet& packet : std::vector(reader.add(stream.substr(at, 3)).value())) {
      packets.push_back(std::move(packet));
    }
  }
  CLUSTERD_ASSERT(packets == whole.value());
  PacketWriter writer;
  for (const Packet& packet : packets) {
    writer.add(packet.type, std::make_shared<const std::string>(packet.body));
  }
  std::string written;
  while (!writer.empty()) written += writer.take(7);
  CLUSTERD_ASSERT(stream.starts_with(written));
}

void check_probe(const std::string& bytes) {
  static const std::vector<std::string> keys = host_probe_keys(std::vector<std::string>{"secret"});
  CLUSTERD_ASSERT(!open_host_probe(bytes, keys));
  const auto opened = open_host_probe(corosync::seal_datagram(bytes, keys.front()), keys);
  if (opened) CLUSTERD_ASSERT(bytes.starts_with(to_bytes(opened->probe)));
}

// A voter multicasts its list, so every voter must accept that as a message.
void check_conf(const std::string& text) {
  const auto section = corosync::satellite_section(corosync::CorosyncConf(text));
  if (!section || section.value().satellites.empty()) return;
  const AddSatellites added{section.value().satellites};
  CLUSTERD_ASSERT(!validate(Message{Epoch(1), Incarnation(1), {}, added}));
}

}  // namespace

void fuzz_one(std::string_view input) {
  check_packets(input);
  check_probe(std::string(input));
  check_conf(std::string(input));
}
