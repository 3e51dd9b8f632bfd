#include "clusterd/daemon/monitors/calendar_watch.h"

#include <utility>

#include "clusterd/adapters/host/certificates.h"
#include "clusterd/os/wall_clock.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::node_daemon {

CalendarWatch::CalendarWatch(Loop& loop, const Controller& controller, const WebTls& web,
                             std::function<void(Event)> post)
    : loop_(loop), controller_(controller), web_(web), post_(std::move(post)) {
  poll();
}

void CalendarWatch::poll() {
  static constexpr Duration kInterval{2000};
  const WallClockRead read{wall_now(), watchdog::boottime()};
  if (read.differs_from(clock_)) {
    clock_ = read;
    post_(read);
  }
  if (read.at >= next_read_) read_certificates();
  loop_.add_timer(kInterval, [this] { poll(); });
}

void CalendarWatch::read_certificates() {
  static constexpr Duration kInterval{20'000};
  const Configuration& config = controller_.state().config;
  host::CertificateSources sources;
  sources.migration = config.cluster.migration.transport == MigrationTransport::tls;
  for (const auto& [name, repository] : config.repositories) {
    if (!repository.ca_file.empty()) sources.authority_files.push_back(repository.ca_file);
  }
  // The server uses what it has read at its start, so a renewed file alone does not help.
  if (!web_.certificates.empty()) sources.chains["cert_file of web_config"] = web_.certificates;
  if (!web_.client_ca.empty()) sources.authorities["client_ca_file of web_config"] = web_.client_ca;
  next_read_ = Instant::max();
  reader_.submit([this, sources = std::move(sources)] {
    return [this, expiring = host::expiring_certificates(sources, wall_now())] {
      next_read_ = watchdog::boottime() + kInterval;
      if (std::exchange(expiring_, expiring) != expiring) post_(CertificatesRead{expiring});
    };
  });
}

}  // namespace clusterd::node_daemon
