// SatelliteLinks: the connections between satellites and voters, and the voters' probes (R40, R41).
//
// A link is authenticated, and carries whole frames in order. It loses none, except for the last
// ones before it closes. All calls in both directions are made on the main loop's thread.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "clusterd/base/strong_id.h"
#include "clusterd/model/cluster/satellite.h"

namespace clusterd {

using LinkId = StrongId<struct LinkIdTag>;  // never reused by one daemon
// A voter sends the same log record to many satellites, so their queues share it.
using LinkFrame = std::shared_ptr<const std::string>;

class LinkListener {
 public:
  virtual ~LinkListener() = default;
  // A voter learns of a new link from its first frame. `peer` is the node that has the address of
  // the other end.
  virtual void on_frame(LinkId link, NodeId peer, std::string_view bytes) = 0;
  // The peer has closed the link, or it has failed. This does not follow SatelliteLinks::close().
  virtual void on_closed(LinkId link) = 0;
};

class SatelliteLinks {
 public:
  virtual ~SatelliteLinks() = default;
  // On a satellite: opens a link to the next voter in turn. Frames may be sent at once.
  [[nodiscard]] virtual LinkId connect() = 0;
  // Queues the frame. Has no effect on a closed link.
  virtual void send(LinkId link, LinkFrame frame) = 0;
  // Closes the link after the queued frames, as far as the peer accepts them soon.
  virtual void close(LinkId link) = 0;
  // On a voter: posts SatellitesProbed once for this request, and then after each change.
  virtual void probe(const ProbeSatellites& request) = 0;
};

}  // namespace clusterd
