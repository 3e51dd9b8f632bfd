// Notices about the pairing of sites, and about the receiver.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// History events.
CLUSTERD_NOTICE(command_site_pair, (site, expires), "Paired with the site {site} until {expires}");
CLUSTERD_NOTICE(command_site_unpair, (site), "Removed the pairing with the site {site}");
CLUSTERD_NOTICE(site_certificate_renewed, (site, expires),
                "Renewed the certificate for the site {site} until {expires}");

// A line of the log.
CLUSTERD_NOTICE(site_renewal_failed, (site, cause),
                "Cannot renew the certificate for the site {site}: {cause}");

// Rejections.
CLUSTERD_NOTICE(site_renewal_not_due, (site), "The certificate for the site {site} is not due");
CLUSTERD_NOTICE(pair_site_undeclared, (site),
                "The site {site} is not declared. Add it to `sites` in the configuration, or give "
                "its addresses with --address");
CLUSTERD_NOTICE(pair_own_site, (site),
                "{site} is the name of this cluster. Name the other cluster, which must have a "
                "different name");
CLUSTERD_NOTICE(pair_not_initialized, (), "This cluster has no name. Run `clusterctl init` first");
CLUSTERD_NOTICE(pair_credentials_unusable, (site, cause),
                "Cannot use the credentials for the site {site}: {cause}");
CLUSTERD_NOTICE(pair_file_unusable, (file, cause), "Cannot use {file}: {cause}");
CLUSTERD_NOTICE(pair_file_malformed, (file),
                "{file} was not written by `clusterctl site pair`, or is damaged");
CLUSTERD_NOTICE(pair_file_for_other_site, (file, site, cluster),
                "{file} is for the site {site}, but this cluster is called {cluster}. Use it at "
                "{site}, or run `clusterctl site pair {cluster}` at the other site");
CLUSTERD_NOTICE(unpair_not_paired, (site), "This cluster is not paired with a site called {site}");

// Results.
CLUSTERD_NOTICE(pair_file_written, (file, site),
                "Copy {file} to the site {site} over a secure channel, run `clusterctl site join` "
                "with it there, and delete both copies. Until then the sites cannot communicate");
CLUSTERD_NOTICE(pair_joined, (site, file),
                "Paired with the site {site}. Delete {file}, which contains a private key");
CLUSTERD_NOTICE(unpair_plans_affected, (site, plans),
                "These recovery plans are not replicated until {site} is paired again: {plans}. "
                "After a cold start their VMs wait for an operator");

// An alarm.
CLUSTERD_NOTICE(site_listen_failed, (cause),
                "This node is not accepting connections from other sites: {cause}. clusterd will "
                "keep trying. If the port is in use, find the process with `ss -ltnp`, or change "
                "site_listen in clusterd.yaml");

CLUSTERD_NOTICE(
    doctor_receiver_user_missing, (user),
    "The user {user} does not exist, so helper programs run with reserved ids that have "
    "no name. Run `systemd-sysusers`, and restart clusterd");

}  // namespace clusterd::notice
