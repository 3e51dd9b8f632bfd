// Turns notices (base/notice.h) into text. The engine may not include this header.
//
// A template is a {fmt} format string with named arguments, and with these format specifications:
//   {name}                 The value. The elements of a list are joined with ", ".
//   {name:*; }             A list whose elements are joined with the text after the "*".
//   {name:? (by %)}        The text after the "?", with the value in place of "%". It is omitted if
//                          the value is absent or empty.
//   {name:% VM|% VMs}      The first form if the number, or the length of the list, is 1, and the
//                          second form otherwise. "%" stands for the value and is optional.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/notice.h"

namespace clusterd {

// One entry of the catalog.
struct NoticeDefinition {
  std::string_view code;
  std::vector<std::string> parameters;
  std::string_view text;
};

// Returns every notice that this version defines, sorted by code.
[[nodiscard]] std::vector<NoticeDefinition> notice_catalog();
// Returns the definition of a code, or nullptr if this version has none.
[[nodiscard]] const NoticeDefinition* find_notice(std::string_view code);

// A notice or one of its arguments, as a tree. `part` points into the notice.
struct NoticeTree {
  const NoticePart* part = nullptr;
  std::string name;  // the parameter's name; its position if the code is unknown; empty in a list
  std::vector<NoticeTree> children;
};

// Returns the tree of a notice, which must outlive it. Accepts any decoded notice: missing
// arguments and excessive nesting are omitted.
[[nodiscard]] NoticeTree tree_of(const Notice& notice);

// Returns the text of a notice, without a final period or line break. A notice from another version
// with an unknown code or other arguments becomes "code (argument, ...)". Cannot fail.
[[nodiscard]] std::string render(const Notice& notice);
[[nodiscard]] std::string render(const NoticeTree& tree);
// Returns an empty string if there is no notice.
[[nodiscard]] std::string render(const std::optional<Notice>& notice);

}  // namespace clusterd
