#include "resource-agents/drbd/disk_probe.h"

#include <utility>

namespace clusterd::drbd {
namespace {

constexpr std::chrono::seconds kProbeInterval{10};

}  // namespace

bool DiskProbe::poll(const std::string& device, Clock::time_point now) {
  if (!reader_) {
    if (began_ && now < *began_ + kProbeInterval) return false;
    began_ = now;
    auto spawned =
        ChildProcess::spawn({.command = {"/bin/dd", "if=" + device, "iflag=direct", "bs=4096",
                                         "count=1", "of=/dev/null", "status=none"},
                             .discard_stderr = true});
    if (const auto* refused = std::get_if<NotSpawned>(&spawned)) {
      status_ = Error{"cannot test " + device + ": " + refused->problem};
      return false;
    }
    reader_.emplace(std::get<ChildProcess>(std::move(spawned)));
  }
  const auto ended = reader_->wait(Duration(5), [](std::string_view) {});
  if (ended || reader_->exit_fd() < 0) reader_.reset();
  is_hung_ = !ended && now >= *began_ + timeout_;
  if (is_hung_) status_ = Error{"a read of " + device + " hangs. Check its disk"};
  if (!ended) return false;
  timeout_ = kTimeout;
  if (ended->by_signal) return false;
  if (ended->succeeded()) ++reads_;
  status_ = ended->succeeded() ? ok_status() : Error{"cannot read " + device + ". Check its disk"};
  return !ended->succeeded();
}

}  // namespace clusterd::drbd
