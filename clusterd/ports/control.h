// Control: replies to local clients, whose requests arrive as ClientRequest and ClientGone events.
#pragma once

#include "clusterd/model/api/control.h"

namespace clusterd {

class Control {
 public:
  virtual ~Control() = default;
  // Sends one reply, which ends the request unless `reply.more` is set. Has no effect if the client
  // has disconnected.
  virtual void reply(ClientId client, const ControlReply& reply) = 0;
};

}  // namespace clusterd
