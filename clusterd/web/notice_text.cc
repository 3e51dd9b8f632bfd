#include "clusterd/web/notice_text.h"

#include <algorithm>
#include <cstddef>
#include <string_view>

#include "clusterd/base/text.h"
#include "clusterd/notices/render.h"

namespace clusterd::web {
namespace {

// Returns the position of the first option that no name of a program precedes, or npos.
std::size_t find_bare_option(std::string_view sentence) {
  const std::size_t at = sentence.starts_with("--") ? 0 : sentence.find(" --");
  if (at == std::string_view::npos) return at;
  const std::string_view before = sentence.substr(0, at);
  const auto backticks = std::ranges::count(before, '`');
  // A command in backticks ends with them, and any other with its sentence.
  const bool in_command =
      backticks == 0 ? before.find("clusterctl ") != std::string_view::npos : backticks % 2 == 1;
  return in_command ? std::string_view::npos : at;
}

// The message of another program must stay complete, whatever options it names.
bool has_option_in_template(const NoticePart& part) {
  if (part.kind != NoticePartKind::notice) return false;
  const NoticeDefinition* known = find_notice(part.code);
  return known != nullptr && known->text.find(" --") != std::string_view::npos;
}

}  // namespace

std::string web_text(const Notice& notice) {
  std::string text = render(notice);
  if (std::ranges::none_of(notice.parts, has_option_in_template)) return text;
  constexpr std::string_view kPeriod = ". ";
  std::string kept;
  for (std::size_t begin = 0; begin < text.size();) {
    const std::size_t end = std::min(text.find(kPeriod, begin), text.size());
    std::string_view sentence = std::string_view(text).substr(begin, end - begin);
    if (const std::size_t option = find_bare_option(sentence); option != std::string_view::npos) {
      const std::size_t alternative = sentence.rfind(", or ", option);
      if (alternative != std::string_view::npos) {
        sentence = sentence.substr(0, alternative);
      } else if (begin > 0) {
        sentence = {};
      }
    }
    if (!sentence.empty()) add_to_list(kept, sentence, kPeriod);
    begin = end + kPeriod.size();
  }
  if (kept != text) kept += ". The command in `clusterctl` has an option for this case";
  return kept;
}

}  // namespace clusterd::web
