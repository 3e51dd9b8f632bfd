#include "clusterd/model/config/query_digests.h"

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/config/disk_identity.h"

namespace clusterd {

void hide_query_digests(std::string& text) {
  constexpr std::size_t kFewestDigits = 10;
  for (std::size_t mark = text.find('?'); mark != std::string::npos;
       mark = text.find('?', mark + 1)) {
    const std::size_t end = std::min(text.find_first_not_of("0123456789", mark + 1), text.size());
    const std::size_t digits = end - mark - 1;
    const std::string_view rest = std::string_view(text).substr(end);
    // Every URL has a server. The name of a snapshot may precede it.
    if (digits >= kFewestDigits && (rest.starts_with(kServersMark) || rest.starts_with('@'))) {
      text.replace(mark + 1, digits, digits, '*');
    }
  }
}

void hide_query_digests(std::vector<Notice>& notices) {
  for (Notice& notice : notices) {
    for (NoticePart& part : notice.parts) hide_query_digests(part.text);
  }
}

}  // namespace clusterd
