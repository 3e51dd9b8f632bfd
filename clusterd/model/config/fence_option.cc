#include "clusterd/model/config/fence_option.h"

#include <algorithm>
#include <initializer_list>

#include "clusterd/base/text.h"
#include "clusterd/notices/config.h"

namespace clusterd {
namespace {

// Matches "scheme://user:password@host" and "user:password@host".
bool has_url_password(std::string_view value) {
  if (const auto scheme = value.find("://"); scheme != value.npos) value.remove_prefix(scheme + 3);
  const auto at = value.substr(0, value.find_first_of("/ ")).rfind('@');
  return at != value.npos && value.find(':') < at;
}

}  // namespace

std::string canonical_option_name(std::string_view name) {
  std::string canonical = lower_ascii(name);
  std::replace(canonical.begin(), canonical.end(), '-', '_');
  return canonical;
}

bool is_secret_option(std::string_view name, std::string_view value) {
  const std::string option = "_" + canonical_option_name(name) + "_";
  const auto has_any = [&](std::initializer_list<std::string_view> parts) {
    return std::any_of(parts.begin(), parts.end(),
                       [&](std::string_view part) { return option.find(part) != option.npos; });
  };
  if (has_url_password(value)) return true;
  if (has_any({"_script_", "_file_", "_path_"})) return false;
  return has_any({"passw", "passphrase", "_pass_", "_pwd_", "community", "secret", "token",
                  "credential", "apikey", "api_key", "access_key", "auth_key", "private_key",
                  "hexadecimal_kg"});
}

bool is_command_option(std::string_view name) {
  const std::string option = canonical_option_name(name);
  if (option == "api_path" || option == "store_path") return false;
  return option.ends_with("_script") || option.ends_with("_path") || option == "exec" ||
         option == "runonfail" || option == "runonwarn";
}

bool is_confidential_option(std::string_view name, std::string_view value) {
  const bool has_arguments = value.find_first_of(" \t") != value.npos;
  return is_secret_option(name, value) || (is_command_option(name) && has_arguments) ||
         canonical_option_name(name) == "ssh_options";
}

std::optional<Notice> check_fence_option(std::string name, std::string_view value) {
  std::replace(name.begin(), name.end(), '-', '_');
  // An operator must not change the action of a call or the meaning of its result.
  if (name == "action" || name == "option" || name == "nodename") {
    return notice::fence_option_reserved();
  }
  if (name == "missing_as_off") return notice::fence_option_missing_as_off();
  // Get Chassis Status needs the level User, and Chassis Control needs Operator (IPMI 2.0, appendix
  // G). Every query would succeed, and only a fence would reveal the fault.
  const std::string level = lower_ascii(trimmed(value));
  if (name == "privlvl" && (level == "user" || level == "callback")) {
    return notice::fence_option_read_only();
  }
  return check_fence_value(value);
}

std::optional<Notice> check_fence_value(std::string_view value) {
  if (value.find('\n') != value.npos || value.find('\0') != value.npos) {
    return notice::fence_option_multiline();
  }
  if (!value.empty() &&
      std::string_view(" \t\r\v\f").find(value.back()) != std::string_view::npos) {
    return notice::fence_option_trailing_space();
  }
  if (value.size() >= 2 && value.front() == '"' && value.back() == '"') {
    return notice::fence_option_quoted();
  }
  return std::nullopt;
}

}  // namespace clusterd
