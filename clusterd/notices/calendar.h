// Alarms about clocks and certificates.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(alarm_clock_differs, (node, difference),
                "The clock of {node} differs by {difference} from the clocks of the other nodes. "
                "Check the time synchronization of all nodes with `timedatectl`");
CLUSTERD_NOTICE(alarm_site_clock_differs, (site, difference),
                "The clocks of this site and of {site} differ by {difference}, so replicas can "
                "seem older than they are. Check the time synchronization of both sites with "
                "`timedatectl`");
CLUSTERD_NOTICE(alarm_certificate_expires, (node, certificate, expires),
                "The certificate {certificate} on {node} expires at {expires}. Renew it");
CLUSTERD_NOTICE(alarm_certificate_expired, (node, certificate, expired),
                "The certificate {certificate} on {node} expired at {expired}, so connections that "
                "use it fail. Renew it");
CLUSTERD_NOTICE(alarm_certificate_unreadable, (node, certificate),
                "The certificate {certificate} on {node} cannot be read, so its expiry is unknown. "
                "Check its content and permissions");

}  // namespace clusterd::notice
