// Notices about messages, requests and states that fail validation (codec/validate.h).
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(invalid_time, (milliseconds), "the time {milliseconds} ms is out of range");
CLUSTERD_NOTICE(invalid_duration, (milliseconds), "the duration {milliseconds} ms is out of range");
CLUSTERD_NOTICE(invalid_text_length, (size, limit),
                "a text has {size} bytes, but the limit is {limit}");
CLUSTERD_NOTICE(invalid_text_encoding, (), "a text is not valid UTF-8");
CLUSTERD_NOTICE(invalid_text_character, (), "a text contains a control character");
CLUSTERD_NOTICE(invalid_empty_field, (field), "{field} must not be empty or zero");
CLUSTERD_NOTICE(invalid_field_size, (field, limit), "{field} exceeds the limit of {limit}");
CLUSTERD_NOTICE(invalid_address_list, (), "a list of IP addresses is malformed or too long");
CLUSTERD_NOTICE(invalid_notice_code, (), "a notice has a malformed code");

}  // namespace clusterd::notice
