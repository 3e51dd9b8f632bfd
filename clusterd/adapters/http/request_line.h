// Parses and validates the URL and the headers of an HTTP request.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>

namespace clusterd::http {

// Decodes "a%20b" to "a b". Returns nullopt for an invalid escape, or if the result is not UTF-8 or
// contains a control character.
[[nodiscard]] std::optional<std::string> decode_url(std::string_view text);

// Returns whether a Host header is an IP address, localhost or one of the lower-case `names`, with
// any port. This prevents DNS rebinding, in which another site's page reads the cluster status
// through a visitor's browser.
[[nodiscard]] bool is_own_host(std::string_view header, const std::set<std::string>& names);

// Returns whether an Accept-Encoding header allows gzip: "br, gzip;q=0.5" does, "gzip;q=0" does
// not.
[[nodiscard]] bool accepts_gzip(std::string_view header);

// Returns the token of an Authorization header, or an empty string unless its scheme is Bearer.
[[nodiscard]] std::string bearer_token(std::string_view header);

}  // namespace clusterd::http
