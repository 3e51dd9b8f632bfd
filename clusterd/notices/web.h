// Notices about rejected requests to the HTTP API.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(api_unknown_path, (),
                "This path does not exist, or needs POST. /api/v1/openapi.json lists all paths");
CLUSTERD_NOTICE(api_unknown_parameter, (name, known),
                "Unknown parameter {name}{known:? (known parameters: %)}");
CLUSTERD_NOTICE(api_invalid_number, (name), "Parameter {name} must be a non-negative integer");
CLUSTERD_NOTICE(api_invalid_time, (name),
                "Parameter {name} must be a UTC time such as 2026-01-31T03:00:00Z");
CLUSTERD_NOTICE(api_unknown_storage, (storage), "Storage {storage} is not declared");
CLUSTERD_NOTICE(api_unknown_point, (point), "Restore point {point} does not exist");
CLUSTERD_NOTICE(api_busy, (), "Too many requests wait for a repository. Try again later");
CLUSTERD_NOTICE(api_load_busy, (), "The load is requested too often. Try again later");
CLUSTERD_NOTICE(
    load_node_absent, (node),
    "The load that {node} has recorded is missing, because its daemon is not connected");
CLUSTERD_NOTICE(load_node_unreachable, (node, port, error),
                "The load that {node} has recorded is missing: {error}. Check that TCP port {port} "
                "is open between the nodes");
CLUSTERD_NOTICE(load_relay_disabled, (node),
                "The load that {node} has recorded is missing, because `console_port` is 0 or "
                "Corosync has no key. Open this page on {node}");
CLUSTERD_NOTICE(api_invalid_body, (),
                "The body must be a JSON object of strings. A login also needs the content type "
                "application/json");
CLUSTERD_NOTICE(api_token_invalid, (),
                "The bearer token is missing, incorrect, expired or revoked");
CLUSTERD_NOTICE(api_wrong_secret, (),
                "The bearer token or the password of web_config is not valid");
CLUSTERD_NOTICE(api_session_ended, (), "Your session has ended. Log in again");
CLUSTERD_NOTICE(api_login_failed, (), "Incorrect user name or password");
CLUSTERD_NOTICE(api_login_throttled, (), "Too many failed logins. Try again in a moment");
CLUSTERD_NOTICE(api_too_many_logins, (), "You have logged in too often. Try again in a minute");
CLUSTERD_NOTICE(api_password_wrong, (), "The current password is incorrect");
CLUSTERD_NOTICE(api_password_too_soon, (), "You can change your password only once a minute");
CLUSTERD_NOTICE(api_no_password, (),
                "Tokens and users of single sign-on have no password in clusterd");
CLUSTERD_NOTICE(proxy_not_trusted, (),
                "The request has a header of a proxy, but Clusterd-Proxy-Secret is not the secret "
                "in this node's web_proxy_secret_file");
CLUSTERD_NOTICE(proxy_connection_insecure, (),
                "The request has the secret of the proxy, but lacks TLS or the required client "
                "certificate. Replace the secret");
CLUSTERD_NOTICE(proxy_header_repeated, (header),
                "The request has the header {header} more than once. The proxy must replace it");
CLUSTERD_NOTICE(proxy_user_invalid, (most),
                "The proxy must send the header Clusterd-User, with 1 to {most} ASCII letters, "
                "digits and characters of ._-@+'=|:/\\");
CLUSTERD_NOTICE(proxy_user_without_role, (user),
                "No group of {user} has a role. Ask an administrator to check web_proxy_groups in "
                "clusterd.yaml");
CLUSTERD_NOTICE(api_node_not_confirmed, (),
                "The confirmation must be the name of the node that is powered off");
CLUSTERD_NOTICE(api_site_not_confirmed, (),
                "The confirmation must be the name of the site whose hosts are all off");
CLUSTERD_NOTICE(api_vm_not_confirmed, (),
                "The confirmation must be the name of the VM whose disks are replaced");
CLUSTERD_NOTICE(api_restore_disk_retargeted, (vm, point, target, now),
                "The disk that was {target} at the point is now attached as {now}. Use `clusterctl "
                "backup restore {vm} {point} --overwrite`, which shows such changes before it asks "
                "for a confirmation");
CLUSTERD_NOTICE(api_missing_parameter, (name), "Parameter {name} is required");
CLUSTERD_NOTICE(api_vm_declared_elsewhere, (vm, plan),
                "{vm} is declared at the site that has sent the recovery plan {plan}");
CLUSTERD_NOTICE(api_result_unknown, (),
                "The cluster has not confirmed the action in time. It may still take effect, so "
                "check the status before you repeat it");
CLUSTERD_NOTICE(api_already_drained, (node, vms),
                "{node} was already in maintenance mode, and has {vms:% VM|% VMs}");
CLUSTERD_NOTICE(page_nothing_to_confirm, (), "This action or its object does not exist");

}  // namespace clusterd::notice
