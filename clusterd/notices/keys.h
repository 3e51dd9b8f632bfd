// Notices of the commands that replace keys, certificates and passwords.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- Checks that run before the first change ----

CLUSTERD_NOTICE(keys_no_authkey, (),
                "The Corosync key cannot be replaced, because corosync.conf does not authenticate "
                "messages with /etc/corosync/authkey");
CLUSTERD_NOTICE(keys_ring_full, (node, limit),
                "The Corosync key cannot be replaced, because {node} has reached the limit of "
                "{limit} earlier keys. See \"Replace keys\"");
CLUSTERD_NOTICE(keys_other_authority, (node),
                "The migration certificates cannot be replaced, because {node} has none from "
                "`cluster setup`. Replace the credentials for migration by hand, as in \"Replace "
                "keys\"");
CLUSTERD_NOTICE(keys_unfinished, (command),
                "A replacement of keys was interrupted. Run `clusterctl cluster {command}`");
CLUSTERD_NOTICE(
    keys_stay_valid, (node, cause),
    "{node} would keep valid keys. {cause}. To remove the node nevertheless, add --yes");
CLUSTERD_NOTICE(keys_password_invalid, (),
                "Expected the new password as one line of at most 1,024 bytes, on standard input "
                "or at the prompt");
CLUSTERD_NOTICE(keys_password_mistyped, (), "The two passwords differ");
CLUSTERD_NOTICE(keys_password_pending, (node, file),
                "An interrupted command has begun to set another password. Repeat it with that "
                "password, which is in {file} on {node}");
CLUSTERD_NOTICE(keys_password_shared, (file, users),
                "{file} is the secret of {users}. Store a copy with `clusterctl cluster "
                "set-secret`, and declare that copy for this repository first");
CLUSTERD_NOTICE(keys_append_only, (repository),
                "The repository {repository} is append-only, so a node cannot remove its password. "
                "Replace it on the backup server, as in \"Replace keys\"");
CLUSTERD_NOTICE(keys_wrong_site, (host, cluster, site),
                "{host} belongs to the cluster {cluster}, and not to {site}");
CLUSTERD_NOTICE(keys_not_paired, (cluster, site),
                "{cluster} is not paired with {site}. Run `clusterctl site pair`");

// ---- Steps ----

CLUSTERD_NOTICE(keys_step_stage_key, (node), "{node}: store the next Corosync key");
CLUSTERD_NOTICE(keys_step_switch_key, (), "all nodes: switch Corosync to the new key");
CLUSTERD_NOTICE(keys_step_finish_key, (node),
                "{node}: check the membership, and delete the old Corosync key");
CLUSTERD_NOTICE(keys_step_trust, (node), "{node}: also trust the new migration authorities");
CLUSTERD_NOTICE(keys_step_issue, (node), "{node}: install new migration certificates");
CLUSTERD_NOTICE(keys_step_distrust, (node), "{node}: stop trusting the old migration authorities");
CLUSTERD_NOTICE(keys_step_stage_password, (node), "{node}: store the next password");
CLUSTERD_NOTICE(keys_step_add_password, (repository), "{repository}: add the new password");
CLUSTERD_NOTICE(keys_step_switch_password, (node), "{node}: use the new password");
CLUSTERD_NOTICE(keys_step_remove_password, (repository), "{repository}: remove the old password");
CLUSTERD_NOTICE(keys_step_finish_password, (node), "{node}: set the old password aside");
CLUSTERD_NOTICE(keys_step_pair, (site), "{site}: install the new site certificates");

// ---- Results ----

CLUSTERD_NOTICE(keys_key_replaced, (), "The Corosync key was replaced on all nodes");
CLUSTERD_NOTICE(keys_certificates_replaced, (),
                "The migration certificates and their authorities were replaced on all nodes");
CLUSTERD_NOTICE(keys_resumed, (),
                "This has completed an interrupted replacement. If a node's files may have leaked "
                "since it began, run the command again");
CLUSTERD_NOTICE(keys_password_unchanged, (repository),
                "All nodes already use this password for {repository}, so none was removed");
CLUSTERD_NOTICE(keys_password_replaced, (repository),
                "The password of {repository} was replaced. Keep a copy outside the cluster, and "
                "give it to every other cluster that uses the repository. Earlier copies of it "
                "still need the old password. restic's master key is "
                "unchanged: anyone who has saved it can still decrypt the repository's files");
CLUSTERD_NOTICE(keys_other_passwords, (repository, count),
                "Other passwords still open {repository}: {count}. `restic key list` shows them");
CLUSTERD_NOTICE(keys_site_replaced, (site),
                "This site and {site} have new certificates, and reject the old ones");
CLUSTERD_NOTICE(keys_known_secret, (node, file, users),
                "{node} still knows {file}, the secret of {users}");
CLUSTERD_NOTICE(keys_known_site, (node, site),
                "{node} may have a copy of the key for the site {site}. `clusterctl site "
                "replace-certificates` replaces it");
CLUSTERD_NOTICE(keys_known_qdevice, (node),
                "{node} may have a copy of the key for the quorum device");
CLUSTERD_NOTICE(keys_known_other, (node),
                "The access of {node} over SSH and to shared storage is unchanged. If you do not "
                "trust the host, follow \"Replace keys\"");

}  // namespace clusterd::notice
