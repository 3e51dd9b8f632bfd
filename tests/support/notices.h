// Lets Catch2 print notices when an assertion fails.
#pragma once

#include <optional>
#include <ostream>

#include "clusterd/notices/render.h"

namespace clusterd {

inline std::ostream& operator<<(std::ostream& out, const NoticeCode& code) {
  return out << code.name;
}
inline std::ostream& operator<<(std::ostream& out, const Notice& notice) {
  return out << notice.code() << ": " << render(notice);
}
inline std::ostream& operator<<(std::ostream& out, const std::optional<Notice>& notice) {
  return notice ? out << *notice : out << "no notice";
}

}  // namespace clusterd
