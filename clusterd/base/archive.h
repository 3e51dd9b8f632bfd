// The canonical encoding: one way to turn a value of the model into bytes, and back.
//
// A struct takes part by listing its members once:
//     template <class Self, class F> static void fields(Self& s, F&& f) { f(s.a, s.b); }
// `write` serves the wire, the disk and the state digest alike (a Sink is anything with
// `bytes(const void*, size_t)`). Integers are little-endian and fixed width; containers carry a
// 32-bit count; a variant its index. Ordered containers only: equal values give equal bytes.
//
// Wire, log and digests have no room between the fields. Recordings, which a later version must
// still understand, have: a SizedSink writes each struct's length in front of it, and a Reader of
// Layout::sized leaves at their defaults what the writer did not know, and skips what only the
// writer knew. For that new members, enumerators and alternatives are listed last.
//
// Wire, log and digests must mean the same to daemons of different versions. A struct that has
// grown says how many of its members a feature level knows (model/feature_level.h):
//     static constexpr std::size_t known_at(std::uint32_t level) { return level < 2 ? 7 : 8; }
// A LevelSink leaves the others out, and a Reader of that level gives them their defaults.
//
// `Reader` is total: any input gives a value or a failure, never undefined behaviour, never more
// memory than the input can justify, never a nesting deeper than the type itself.
#pragma once

#include <algorithm>
#include <array>
#include <bit>
#include <cstdint>
#include <cstring>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/base/flat_map.h"
#include "clusterd/base/journal.h"
#include "clusterd/base/prose.h"
#include "clusterd/base/strong_id.h"
#include "clusterd/base/time.h"
#include "clusterd/base/uuid.h"

namespace clusterd {

namespace archive_detail {
template <class T>
struct is_strong_id : std::false_type {};
template <class Tag, class Rep>
struct is_strong_id<StrongId<Tag, Rep>> : std::true_type {};
template <class T>
struct is_optional : std::false_type {};
template <class T>
struct is_optional<std::optional<T>> : std::true_type {};
template <class T>
struct is_list : std::false_type {};
template <class T>
struct is_list<std::vector<T>> : std::true_type {};
template <class T>
struct is_list<std::deque<T>> : std::true_type {};
template <class T>
struct is_pair : std::false_type {};
template <class A, class B>
struct is_pair<std::pair<A, B>> : std::true_type {};
template <class T>
struct is_set : std::false_type {};
template <class T>
struct is_set<std::set<T>> : std::true_type {};
template <class T>
struct is_set<FlatSet<T>> : std::true_type {};
template <class T>
struct is_map : std::false_type {};
template <class K, class V>
struct is_map<std::map<K, V>> : std::true_type {};
template <class K, class V>
struct is_map<FlatMap<K, V>> : std::true_type {};
template <class T>
struct is_map<Journal<T>> : std::true_type {};
template <class T>
struct is_variant : std::false_type {};
template <class... Ts>
struct is_variant<std::variant<Ts...>> : std::true_type {};

// Every enum of the model names its last enumerator here, so that a decoded one is in range.
template <class T>
concept has_last = requires { enum_last(T{}); };

template <class Sink>
concept sizes_structs = requires(Sink sink) { sink.close(sink.open()); };

template <class T>
concept has_grown = requires {
  T::known_at(1U);
};

template <class Sink>
concept has_level = requires(Sink sink) {
  sink.level();
};

template <class T>
concept is_text = std::is_base_of_v<std::string, T>;

template <class T>
concept is_container = is_list<T>::value || is_set<T>::value || is_map<T>::value;

// A sink for digests.
template <class Sink>
concept compares = requires {
  Sink::kCompares;
};

// A sink that decides how much of each Prose is written.
template <class Sink>
concept shortens = requires(Sink sink) {
  sink.shorten(std::string_view());
};
}  // namespace archive_detail

// Of what is made of other values.
template <class Sink, class T>
void write_parts(Sink& sink, const T& value);

// A state is tens of thousands of small or empty fields: none of those costs a call.
template <class Sink, class T>
[[gnu::always_inline]] inline void write(Sink& sink, const T& value) {
  using namespace archive_detail;
  if constexpr (std::is_same_v<T, bool>) {
    const std::uint8_t byte = value ? 1 : 0;
    sink.bytes(&byte, 1);
  } else if constexpr (std::is_enum_v<T>) {
    static_assert(has_last<T>, "give the enum an enum_last()");
    write(sink, static_cast<std::uint8_t>(value));
  } else if constexpr (std::is_integral_v<T> && std::endian::native == std::endian::little) {
    sink.bytes(&value, sizeof value);
  } else if constexpr (std::is_integral_v<T>) {
    std::array<unsigned char, sizeof(T)> raw;
    auto bits = static_cast<std::uint64_t>(value);
    for (auto& byte : raw) {
      byte = static_cast<unsigned char>(bits & 0xff);
      bits >>= 8;
    }
    sink.bytes(raw.data(), raw.size());
  } else if constexpr (is_strong_id<T>::value) {
    write(sink, value.value);
  } else if constexpr (std::is_same_v<T, Duration>) {
    write(sink, static_cast<std::int64_t>(value.count()));
  } else if constexpr (std::is_same_v<T, Instant>) {
    write(sink, value.time_since_epoch());
  } else if constexpr (std::is_same_v<T, ClusterTime>) {
    write(sink, value.ms);
  } else if constexpr (std::is_same_v<T, Uuid>) {
    sink.bytes(value.bytes.data(), value.bytes.size());
  } else if constexpr (std::is_same_v<T, Prose> && compares<Sink>) {
    write(sink, value.empty());
  } else if constexpr (std::is_same_v<T, Prose> && shortens<Sink>) {
    const std::string_view kept = sink.shorten(value);
    write(sink, static_cast<std::uint32_t>(kept.size()));
    if (!kept.empty()) sink.bytes(kept.data(), kept.size());
  } else if constexpr (is_text<T>) {
    write(sink, static_cast<std::uint32_t>(value.size()));
    if (!value.empty()) sink.bytes(value.data(), value.size());
  } else if constexpr (is_optional<T>::value) {
    write(sink, value.has_value());
    if (value) write(sink, *value);
  } else if constexpr (is_container<T>) {
    write(sink, static_cast<std::uint32_t>(value.size()));
    if (!value.empty()) write_parts(sink, value);
  } else if constexpr (!std::is_same_v<T, std::monostate>) {
    write_parts(sink, value);
  }
}

template <class Sink, class T>
void write_parts(Sink& sink, const T& value) {
  using namespace archive_detail;
  if constexpr (is_list<T>::value || is_set<T>::value) {
    for (const auto& element : value) write(sink, element);
  } else if constexpr (is_map<T>::value) {
    for (const auto& [key, element] : value) {
      write(sink, key);
      write(sink, element);
    }
  } else if constexpr (is_variant<T>::value) {
    write(sink, static_cast<std::uint8_t>(value.index()));
    std::visit([&](const auto& alternative) { write(sink, alternative); }, value);
  } else if constexpr (is_pair<T>::value) {
    write(sink, value.first);
    write(sink, value.second);
  } else if constexpr (sizes_structs<Sink>) {
    const std::size_t at = sink.open();
    T::fields(value, [&](const auto&... members) { (write(sink, members), ...); });
    sink.close(at);
  } else if constexpr (has_level<Sink> && has_grown<T>) {
    std::size_t left = T::known_at(sink.level());
    const auto add = [&](const auto& member, const auto& unsaid) {
      if (left == 0) return sink.leave_out(member == unsaid);
      --left;
      write(sink, member);
    };
    const T fresh{};
    T::fields(value, [&](const auto&... members) {
      T::fields(fresh, [&](const auto&... unsaid) { (add(members, unsaid), ...); });
    });
  } else {
    T::fields(value, [&](const auto&... members) { (write(sink, members), ...); });
  }
}

enum class Layout { plain, sized };

class Reader {
 public:
  static constexpr std::uint32_t kNewest = 0xffffffff;  // a level that knows everything

  explicit Reader(std::string_view input, Layout layout = Layout::plain)
      : rest_(input), layout_(layout) {}
  // Of what a LevelSink of this level wrote.
  Reader(std::string_view input, std::uint32_t level) : rest_(input), level_(level) {}

  // False once anything did not decode; the value is then unspecified and must not be used.
  [[nodiscard]] bool ok() const { return ok_; }
  // True when everything decoded and no byte is left over.
  [[nodiscard]] bool complete() const { return ok_ && rest_.empty(); }

  template <class T>
  [[gnu::always_inline]] void read(T& value) {
    using namespace archive_detail;
    if constexpr (std::is_same_v<T, bool>) {
      std::uint8_t byte = 0;
      read(byte);
      if (byte > 1) ok_ = false;
      value = byte == 1;
    } else if constexpr (std::is_enum_v<T>) {
      std::uint8_t byte = 0;
      read(byte);
      if (byte > static_cast<std::uint8_t>(enum_last(T{}))) ok_ = false;
      if (ok_) value = static_cast<T>(byte);
    } else if constexpr (std::is_integral_v<T> && std::endian::native == std::endian::little) {
      value = 0;
      take(value);
    } else if constexpr (std::is_integral_v<T>) {
      std::array<unsigned char, sizeof(T)> raw{};
      take(raw);
      std::uint64_t bits = 0;
      for (std::size_t i = raw.size(); i-- > 0;) bits = (bits << 8) | raw[i];
      value = static_cast<T>(bits);
    } else if constexpr (is_strong_id<T>::value) {
      read(value.value);
    } else if constexpr (std::is_same_v<T, Duration>) {
      std::int64_t count = 0;
      read(count);
      value = Duration(count);
    } else if constexpr (std::is_same_v<T, Instant>) {
      Duration since{};
      read(since);
      value = Instant(since);
    } else if constexpr (std::is_same_v<T, ClusterTime>) {
      read(value.ms);
    } else if constexpr (std::is_same_v<T, Uuid>) {
      take(value.bytes);
    } else if constexpr (is_text<T> || is_container<T>) {
      if (!value.empty() || !skip_zero<std::uint32_t>()) read_parts(value);
    } else if constexpr (is_optional<T>::value) {
      if (value || !skip_zero<std::uint8_t>()) read_parts(value);
    } else if constexpr (!std::is_same_v<T, std::monostate>) {
      read_parts(value);
    }
  }

 private:
  // Of what is made of other values.
  template <class T>
  void read_parts(T& value) {
    using namespace archive_detail;
    if constexpr (is_text<T>) {
      const std::uint32_t size = count();
      value = T(rest_.data(), size);
      rest_.remove_prefix(size);
    } else if constexpr (is_optional<T>::value) {
      bool present = false;
      read(present);
      value.reset();  // its default may be a value
      if (ok_ && present) read(value.emplace());
    } else if constexpr (is_list<T>::value) {
      const std::uint32_t size = count();
      value.clear();
      for (std::uint32_t i = 0; ok_ && i < size; ++i) read(value.emplace_back());
    } else if constexpr (is_set<T>::value) {
      const std::uint32_t size = count();
      if (!value.empty()) value.clear();
      for (std::uint32_t i = 0; ok_ && i < size; ++i) {
        typename T::value_type element{};
        read(element);
        // Only the canonical (ascending) order is accepted: one value, one encoding.
        if (!value.empty() && !(*value.rbegin() < element)) ok_ = false;
        value.insert(value.end(), std::move(element));
      }
    } else if constexpr (is_map<T>::value) {
      const std::uint32_t size = count();
      if (!value.empty()) value.clear();
      auto last = value.end();
      for (std::uint32_t i = 0; ok_ && i < size; ++i) {
        typename T::key_type key{};
        read(key);
        if (i > 0 && !(last->first < key)) ok_ = false;
        last = value.try_emplace(value.end(), std::move(key));
        read(last->second);
      }
    } else if constexpr (is_variant<T>::value) {
      std::uint8_t index = 0;
      read(index);
      if (ok_) read_alternative(value, index, std::make_index_sequence<std::variant_size_v<T>>{});
    } else if constexpr (is_pair<T>::value) {
      read(value.first);
      read(value.second);
    } else {
      read_struct(value);
    }
  }
  template <class T>
  void read_parts(Journal<T>& value) {
    const std::size_t size = count();
    value.clear();
    // With room to grow, but not more than a few times the input.
    value.reserve(std::min(size + size / 2, 8 * rest_.size() / sizeof(T)));
    for (std::size_t i = 0; ok_ && i < size; ++i) {
      std::uint64_t number = 0;
      read(number);
      if (i > 0 && number <= value.rbegin()->first) ok_ = false;
      if (ok_) read(value[number]);
    }
  }
  template <class T>
  void read_struct(T& value) {
    if (layout_ == Layout::plain) {
      if constexpr (archive_detail::has_grown<T>) return read_first(value, T::known_at(level_));
      T::fields(value, [&](auto&... members) { (read(members), ...); });
      return;
    }
    const std::uint32_t size = count();
    if (!ok_) return;
    const std::string_view behind = rest_.substr(size);
    rest_ = rest_.substr(0, size);
    T::fields(value, [&](auto&... members) { (read_known(members), ...); });
    rest_ = behind;
  }
  template <class T>
  void read_first(T& value, std::size_t count) {
    const auto read_next = [&](auto& member) {
      if (count == 0) return;
      --count;
      read(member);
    };
    T::fields(value, [&](auto&... members) { (read_next(members), ...); });
  }
  // A member that the writer of a sized struct did not know keeps its default.
  template <class T>
  void read_known(T& member) {
    if (!rest_.empty()) read(member);
  }
  // Of a size that the compiler knows: a load, not a call of memcpy.
  template <class Raw>
  [[gnu::always_inline]] void take(Raw& out) {
    if (rest_.size() < sizeof out) [[unlikely]] {
      ok_ = false;
      return;
    }
    std::memcpy(&out, rest_.data(), sizeof out);
    rest_.remove_prefix(sizeof out);
  }
  // Passes over a count or a flag that says "nothing"; false: something else stands there.
  template <class Count>
  [[gnu::always_inline]] bool skip_zero() {
    constexpr Count kZero = 0;
    if (rest_.size() < sizeof kZero || std::memcmp(rest_.data(), &kZero, sizeof kZero) != 0) {
      return false;
    }
    rest_.remove_prefix(sizeof kZero);
    return true;
  }
  // A count is believed only as far as the remaining input can hold that many bytes.
  [[gnu::always_inline]] std::uint32_t count() {
    std::uint32_t n = 0;
    read(n);
    if (n > rest_.size()) ok_ = false;
    return ok_ ? n : 0;
  }
  template <class T, std::size_t... I>
  void read_alternative(T& value, std::size_t index, std::index_sequence<I...>) {
    const bool known =
        ((index == I ? (read(value.template emplace<I>()), true) : false) || ...);
    if (!known) ok_ = false;
  }

  std::string_view rest_;
  Layout layout_ = Layout::plain;
  std::uint32_t level_ = kNewest;
  bool ok_ = true;
};

// Appends to a string; the Sink of wire and disk.
class StringSink {
 public:
  // Makes room for so many more bytes at once.
  void expect(std::size_t more) { out_.resize(used_ + more); }
  void bytes(const void* data, std::size_t size) {
    if (size > out_.size() - used_) grow(size);
    std::char_traits<char>::copy(out_.data() + used_, static_cast<const char*>(data), size);
    used_ += size;
  }
  [[nodiscard]] std::string take() && {
    out_.resize(used_);
    return std::move(out_);
  }

 protected:
  // Fields are small: std::string::append would be two calls for each, and this is a store.
  std::string out_;
  std::size_t used_ = 0;  // bytes of it

 private:
  [[gnu::noinline]] void grow(std::size_t more) {
    constexpr std::size_t kLeast = 120;  // most messages fit
    expect(std::max({more, used_ / 2, kLeast}));
  }
};

// Hands on what daemons of a feature level know.
template <class Sink>
class LevelSink {
 public:
  LevelSink(Sink& sink, std::uint32_t level) : sink_(sink), level_(level) {}

  void bytes(const void* data, std::size_t size) { sink_.bytes(data, size); }
  [[nodiscard]] std::uint32_t level() const { return level_; }
  void leave_out(bool unsaid) { lossless_ = lossless_ && unsaid; }
  // Nothing but defaults was left out.
  [[nodiscard]] bool lossless() const { return lossless_; }

 private:
  Sink& sink_;
  const std::uint32_t level_;
  bool lossless_ = true;
};

// The lowest feature level that can say all of this.
template <class T>
[[nodiscard]] std::uint32_t level_of(const T& value) {
  struct {
    void bytes(const void*, std::size_t) {}
  } nowhere;
  for (std::uint32_t level = 1;; ++level) {
    LevelSink sink(nowhere, level);
    write(sink, value);
    if (sink.lossless()) return level;
  }
}

// Returns the length of the value's encoding in bytes, without producing the encoding. The cost
// depends on the number of fields, not on the length of texts. Cannot fail.
template <class T>
[[nodiscard]] std::size_t encoded_size(const T& value) {
  struct {
    std::size_t total = 0;
    void bytes(const void*, std::size_t size) { total += size; }
  } counter;
  write(counter, value);
  return counter.total;
}

// A StringSink for Layout::sized.
class SizedSink : public StringSink {
 public:
  // Begins a struct; close() takes what this gave, and writes its length there.
  [[nodiscard]] std::size_t open() {
    write(*this, std::uint32_t{0});
    return used_;
  }
  void close(std::size_t at) {
    const auto size = static_cast<std::uint32_t>(used_ - at);
    for (std::size_t i = 0; i < sizeof size; ++i) {
      out_[at - sizeof size + i] = static_cast<char>(size >> (8 * i));
    }
  }
};

}  // namespace clusterd
