// Audit: adds the events of a front end to this node's audit trail
// (docs/design/access.md#the-audit-trail). The requests that it passes to a RequestGateway are
// recorded there.
//
// Any thread may call these functions. None of them blocks or fails: the implementation raises an
// alarm if it cannot write.
#pragma once

#include <string>

#include "clusterd/model/api/control.h"

namespace clusterd {

struct AuditActor {
  std::string user;       // such as "root (alice)" or a token's name; empty: not authenticated
  std::string role;       // such as "operator"; empty: none
  std::string interface;  // "socket" or "http"
  std::string origin;     // such as "uid 0, pid 812", or the address of an HTTP client
};

class Audit {
 public:
  virtual ~Audit() = default;

  // Records an action of an authenticated user that is no control request, such as a login.
  virtual void record(AuditActor actor, AuditAction action, const ControlReply& outcome) = 0;
  // Records a failed authentication or a lack of permission. Beyond a rate limit, it only counts.
  virtual void deny(AuditActor actor, AuditAction action, const Notice& reason) = 0;
};

}  // namespace clusterd
