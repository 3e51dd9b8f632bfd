// The probes of a fault-tolerant guest, with the real filter on a tap in a network namespace of its
// own. The test writes the guest's frames to that tap.
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/health.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/tool.h"
#include "resource-agents/colo/frame_filter.h"
#include "resource-agents/libvirt/inventory/guest_interface.h"
#include "resource-agents/probes/guest_prober.h"
#include "tests/support/catch.h"
#include "tests/unit/resource-agents/probes/fake_guest.h"

namespace clusterd::probe_test::dropped_frames_test {
namespace {

constexpr std::string_view kTap = "vnet0";
constexpr std::string_view kUntagged{"\x08\x00", 2};
constexpr std::string_view kTagged{"\x81\x00\x00\x07\x08\x00", 6};
constexpr std::string_view kIpv6{"\x86\xdd", 2};

// Moves this thread, and the threads that it starts, into a new network namespace.
class GuestTap {
 public:
  GuestTap() {
    REQUIRE(::unshare(CLONE_NEWNET) == 0);
    tap_ = Descriptor(::open("/dev/net/tun", O_RDWR | O_CLOEXEC));
    ifreq request{};
    kTap.copy(request.ifr_name, kTap.size());
    request.ifr_flags = IFF_TAP | IFF_NO_PI;
    CHECK(::ioctl(tap_.get(), TUNSETIFF, &request) == 0);
    const auto up = run_tool({"ip", "link", "set", std::string(kTap), "up"}, Duration(10'000),
                             ToolStderr::captured);
    CHECK((up && up.value().succeeded));
  }
  ~GuestTap() { CHECK(::setns(earlier_.get(), CLONE_NEWNET) == 0); }
  GuestTap(const GuestTap&) = delete;
  GuestTap(GuestTap&&) = delete;
  GuestTap& operator=(const GuestTap&) = delete;
  GuestTap& operator=(GuestTap&&) = delete;

  // `type` is what follows the two MAC addresses.
  void send(std::string_view type) const {
    const std::string frame = std::string(12, '\x02').append(type).append(64, '\0');
    REQUIRE(::write(tap_.get(), frame.data(), frame.size()) > 0);
  }

 private:
  Descriptor earlier_{::open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC)};
  Descriptor tap_;
};

}  // namespace

TEST_CASE("probes: a failure does not count while the frames of the guest are dropped") {
  if (::geteuid() != 0) return;  // only root can create the namespace
  const GuestTap tap;
  const std::vector<libvirt::GuestInterface> interfaces{
      {.device = std::string(kTap), .is_ipv4_only = true}};
  probes::GuestProberOptions options = quick();
  options.read_interfaces = [&](VmId, const std::string&) {
    return Result<std::vector<libvirt::GuestInterface>>(interfaces);
  };
  Bench bench;
  bench.start(options);
  Probe failing = probe(ProbeKind::script);
  failing.command = {"/bin/false"};
  CHECK(bench.first_of(failing).outcome == CheckOutcome::failed);

  REQUIRE(colo::drop_unheld_frames(interfaces));
  const auto reports = [&](CheckOutcome outcome, std::string_view type) {
    const auto known = bench.sink.checked(vm(1)).size();
    return eventually([&] {
      tap.send(type);
      const std::vector<GuestChecked> all = bench.sink.checked(vm(1));
      return all.size() > known && all.back().outcome == outcome;
    });
  };
  for (const std::string_view dropped : {kTagged, kIpv6}) {
    CHECK(reports(CheckOutcome::unknown, dropped));
    CHECK(reports(CheckOutcome::failed, kUntagged));
  }
}

}  // namespace clusterd::probe_test::dropped_frames_test
