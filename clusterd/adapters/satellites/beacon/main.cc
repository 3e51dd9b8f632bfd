// clusterd-beacon shows the voters that the host of a satellite runs, even while clusterd is down.
#include <sys/mman.h>

#include <csignal>
#include <cstdio>
#include <thread>

#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/adapters/satellites/beacon.h"
#include "clusterd/base/version.h"
#include "clusterd/os/mailbox.h"

namespace clusterd::satellites {
namespace {

constexpr Duration kReadInterval{250};

struct ReadSettings {
  BeaconSettings settings;
  Status status = ok_status();  // after a failure, that part of the settings is the earlier one
};

// The keys must follow their replacement even while corosync.conf is invalid.
ReadSettings read_settings(const BeaconSettings& before) {
  ReadSettings read{before};
  if (const auto secrets = corosync::read_accepted_keys()) {
    read.settings.secrets = secrets.value();
  } else {
    read.status = secrets.error();
  }
  const auto section = corosync::read_satellite_section();
  if (!section) {
    read.status = section.error();
  } else if (!section.value().satellites.contains(before.self)) {
    read.status = corosync::unlisted_satellite(before.self);
  } else {
    read.settings.addresses = section.value().satellites.at(before.self).addresses;
    read.settings.port = section.value().port;
  }
  return read;
}

// The files are read on another thread, and the last valid settings stay in use. A hung disk or a
// damaged file therefore does not make the host seem dead.
[[noreturn]] void run_beacon(NodeId self) {
  Mailbox<ReadSettings> mailbox;
  const std::thread reader([&] {
    for (ReadSettings last{{self}};; std::this_thread::sleep_for(kReadInterval)) {
      last = read_settings(last.settings);
      mailbox.post(last);
    }
  });
  Beacon beacon;
  std::string problem;
  for (;; beacon.run_once(Duration(50))) {
    for (const ReadSettings& read : mailbox.take()) {
      const Status configured = beacon.configure(read.settings);
      const Status& status = read.status ? configured : read.status;
      const std::string found = status ? "" : status.error().message;
      if (std::exchange(problem, found) == found) continue;
      std::fprintf(stderr, "%s\n", status ? "The settings are valid again" : found.c_str());
    }
  }
}

}  // namespace
}  // namespace clusterd::satellites

int main(int argc, char** argv) {
  using namespace clusterd;
  if (handle_version_option("clusterd-beacon", argc, argv)) return 0;
  std::signal(SIGPIPE, SIG_IGN);  // a closed log pipe or socket must not end this process
  if (argc > 1) {
    std::fputs("usage: clusterd-beacon (takes no arguments; configured by corosync.conf)\n",
               stderr);
    return 2;
  }
  const auto self = corosync::read_satellite_id();
  if (!self) {
    std::fprintf(stderr, "%s\n", self.error().message.c_str());
    return 1;
  }
  if (!self.value()) {
    std::fprintf(stderr, "This host is not a satellite, because %s does not exist\n",
                 corosync::kSatelliteIdFile);
    return 1;
  }
  // Swapping must not delay this process, or the host would be fenced.
  if (::mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT) != 0) std::perror("Cannot lock memory");
  satellites::run_beacon(*self.value());
}
