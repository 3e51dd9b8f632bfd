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
CLUSTERD_NOTICE(api_node_not_confirmed, (),
                "The confirmation (`confirm`) must be the name of the node that is powered off");
CLUSTERD_NOTICE(
    api_site_not_confirmed, (),
    "The confirmation (`confirm`) must be the name of the site whose hosts are all off");
CLUSTERD_NOTICE(api_result_unknown, (),
                "The cluster has not confirmed the action in time. It may still take effect, so "
                "check the status before you repeat it");
CLUSTERD_NOTICE(api_migration_without_task, (vm),
                "No live migration of {vm} has begun yet. The VM's status shows its progress");
CLUSTERD_NOTICE(page_nothing_to_confirm, (), "This action or its object does not exist");

}  // namespace clusterd::notice
