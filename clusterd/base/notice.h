// A Notice is a result that is meant for an operator: a rejection, an alarm, a reason or a history
// event. It consists of a stable code and arguments, and contains no sentence. The headers in
// clusterd/notices declare the codes, and notices/render.h turns a notice into text.
#pragma once

#include <concepts>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"

namespace clusterd {

// Marks a number as a size in bytes, so that it is rendered with a unit.
struct Bytes {
  std::uint64_t count = 0;
};

enum class NoticePartKind : std::uint8_t {
  absent,  // an optional argument without a value
  text,    // a name, or the output of another program
  number,
  bytes,
  duration,  // in milliseconds
  time,      // a ClusterTime
  list,      // followed by `number` elements
  notice,    // followed by `number` arguments
};
constexpr NoticePartKind enum_last(NoticePartKind) {
  return NoticePartKind::notice;
}

// One node of a notice's argument tree.
struct NoticePart {
  NoticePartKind kind = NoticePartKind::absent;
  std::int64_t number = 0;
  std::string code;  // for `notice`
  DisplayText text;  // for `text`

  CLUSTERD_FIELDS(s.kind, s.number, s.code, s.text);
  friend bool operator==(const NoticePart&, const NoticePart&) = default;
};

// Identifies one kind of notice. Compare it with a Notice or a std::optional<Notice>.
struct NoticeCode {
  std::string_view name;
};

// Only decoders use a default-constructed Notice. "No notice" is an empty std::optional<Notice>.
// The state digest ignores notices, so a later version may refine a code or its arguments. For the
// same reason, the state machine must never branch on a notice that is stored in the state.
struct Notice {
  // The tree in prefix order. A flat list keeps the decoder free of recursion.
  std::vector<NoticePart> parts;

  // Returns the stable code, or an empty string for a default-constructed notice.
  [[nodiscard]] std::string_view code() const;
  // Returns whether this notice, or one that is nested in its arguments, has the code.
  [[nodiscard]] bool contains(NoticeCode wanted) const;

  CLUSTERD_FIELDS(s.parts);
  friend bool operator==(const Notice&, const Notice&) = default;
  friend bool operator==(const Notice& notice, NoticeCode wanted) {
    return notice.code() == wanted.name;
  }
};

namespace notice_detail {

void add_part(Notice& to, NoticePartKind kind, std::int64_t number, std::string_view text = {});
void add_nested(Notice& to, const Notice& nested);

template <class T>
void add(Notice& to, const T& value) {
  using enum NoticePartKind;
  if constexpr (std::same_as<T, Notice>) {
    add_nested(to, value);
  } else if constexpr (std::convertible_to<const T&, std::string_view>) {
    add_part(to, text, 0, value);
  } else if constexpr (std::integral<T> && !std::same_as<T, bool>) {
    add_part(to, number, static_cast<std::int64_t>(value));
  } else if constexpr (std::same_as<T, Bytes>) {
    add_part(to, bytes, static_cast<std::int64_t>(value.count));
  } else if constexpr (std::convertible_to<T, Duration>) {
    add_part(to, duration, Duration(value).count());
  } else if constexpr (std::same_as<T, ClusterTime>) {
    add_part(to, time, value.ms);
  } else if constexpr (std::same_as<T, std::nullopt_t>) {
    add_part(to, absent, 0);
  } else if constexpr (requires { value.has_value(); }) {
    value.has_value() ? add(to, *value) : add_part(to, absent, 0);
  } else {
    add_part(to, list, std::distance(value.begin(), value.end()));
    for (const auto& element : value) add(to, element);
  }
}

// Counts the names in a stringified parameter list such as "(node, device)".
consteval std::size_t count_parameters(std::string_view list) {
  std::size_t count = list == "()" ? 0 : 1;
  for (const char c : list) count += c == ',' ? 1 : 0;
  return count;
}

}  // namespace notice_detail

// The factory for one kind of notice.
template <std::size_t Arity>
struct NoticeType : NoticeCode {
  // Each argument is a string, an integer, Bytes, a Duration, a ClusterTime, a Notice, or an
  // optional or a container of these. Cannot fail.
  template <class... Arguments>
  [[nodiscard]] Notice operator()(const Arguments&... arguments) const {
    static_assert(sizeof...(Arguments) == Arity, "wrong number of arguments for this notice");
    Notice made;
    made.parts.reserve(Arity + 1);
    notice_detail::add_part(made, NoticePartKind::notice, Arity, name);
    (notice_detail::add(made, arguments), ...);
    return made;
  }
};

}  // namespace clusterd

// Declares the factory `code`. `parameters` is a parenthesized list of names, and `text` is the
// template that notices/render.h describes. Only notices/catalog.cc keeps the text.
#ifndef CLUSTERD_NOTICE
#define CLUSTERD_NOTICE(code, parameters, text)                                        \
  inline constexpr ::clusterd::NoticeType<::clusterd::notice_detail::count_parameters( \
      #parameters)>                                                                    \
      code {                                                                           \
    { #code }                                                                          \
  }
#endif
