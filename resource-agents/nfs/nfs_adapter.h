// NfsAdapter implements the part of the Disks port that concerns NFSv4 client owners (R43). It uses
// its own threads and clusterd-nfs, so a server that does not reply delays nothing else.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <thread>

#include "clusterd/os/child_process.h"
#include "clusterd/ports/disks.h"
#include "clusterd/ports/sink.h"
#include "resource-agents/nfs/host_client.h"
#include "resource-agents/nfs/release_protocol.h"

namespace clusterd::nfs {

struct NfsOptions {
  HostFiles files;
  std::string program = sibling_program("clusterd-nfs");
  Duration timeout = kReplyTimeout + Duration(1000);  // after which the program is killed
  std::function<void(const std::string& line)> warn;  // on any thread
};

class NfsAdapter {
 public:
  NfsAdapter(NfsOptions options, Sink<DisksEvent>& sink);
  // Posts no event and writes no file after it returns. A release in progress ends by itself.
  ~NfsAdapter();
  NfsAdapter(const NfsAdapter&) = delete;
  NfsAdapter& operator=(const NfsAdapter&) = delete;

  // See Disks::watch_nfs() and Disks::release_nfs().
  void watch(const WatchNfsClient& request);
  void release(const ReleaseNfsOwner& request);

 private:
  class Shared;
  std::shared_ptr<Shared> shared_;
  std::thread watcher_;
};

}  // namespace clusterd::nfs
