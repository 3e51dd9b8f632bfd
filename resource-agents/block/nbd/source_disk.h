// SourceDisk: a captured disk, as the helper program that reads it sees it.
#pragma once

#include <map>
#include <string>
#include <vector>

namespace clusterd::block {

struct SourceDisk {
  std::string target;
  std::string export_name;
  // Inherited sockets that are connected to an NBD server, before the handshake. The reader never
  // shuts them down, and has at most one request of 128 KiB in flight on each. It locks a socket
  // while it sends a request (capture_group.h).
  std::vector<int> sockets;
  // Maps a point id to the exported dirty bitmap that has all changes since that point.
  std::map<std::string, std::string> bitmaps;
};
}  // namespace clusterd::block
