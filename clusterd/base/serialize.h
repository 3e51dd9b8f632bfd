// The canonical encoding of model values, for the network, the disk and the state digest.
//
// A struct becomes serializable by listing its members once:
//     CLUSTERD_FIELDS(s.a, s.b);
// `write` takes a sink, which is any object with `bytes(const void*, size_t)`. Integers are
// little-endian and have a fixed width. A container starts with a 32-bit count, and a variant with
// its index. Only ordered containers are supported, so equal values give equal bytes.
//
// From feature level kPackedLevel on, a large IdSet or GroupedMap is packed: it has kPackedMark
// instead of its count, and then its words or groups.
//
// Messages, the log and digests must mean the same to daemons of different versions. A struct that
// gains members declares how many of them each feature level has (model/feature_level.h):
//     static constexpr std::size_t known_at(std::uint32_t level) { return level < 2 ? 7 : 8; }
// A LevelSink omits the newer members, and a Reader of that level leaves them at their defaults.
// A Hasher omits those that have their defaults, so a value keeps its digest in later versions.
//
// Recordings must be readable by later versions. A SizedSink therefore writes the length before
// each struct, and a Reader with Layout::sized skips unknown members and leaves missing ones at
// their defaults. For this to work, add new members, enumerators and alternatives at the end.
//
// A Reader accepts any input safely. It returns a value or fails, allocates memory only in
// proportion to the input, and never nests deeper than the type itself.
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

#include "clusterd/base/display_text.h"
#include "clusterd/base/flat_map.h"
#include "clusterd/base/id_set.h"
#include "clusterd/base/journal.h"
#include "clusterd/base/large_variant.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/shared_map.h"
#include "clusterd/base/strong_id.h"
#include "clusterd/base/time.h"
#include "clusterd/base/uuid.h"

namespace clusterd {

inline constexpr std::uint32_t kPackedLevel = 3;

namespace serialize_detail {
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
struct is_set<IdSet<T>> : std::true_type {};
template <class T>
struct is_map : std::false_type {};
template <class K, class V>
struct is_map<std::map<K, V>> : std::true_type {};
template <class K, class V>
struct is_map<FlatMap<K, V>> : std::true_type {};
template <class K, class V>
struct is_map<SharedMap<K, V>> : std::true_type {};
template <class K, class V>
struct is_map<GroupedMap<K, V>> : std::true_type {};
template <class T>
struct is_map<Journal<T>> : std::true_type {};
template <class T>
struct is_variant : std::false_type {};
template <class... Ts>
struct is_variant<std::variant<Ts...>> : std::true_type {};
template <class Types>
struct is_variant<LargeVariant<Types>> : std::true_type {};

// Each encoded enum needs an enum_last() overload, so that decoding can check its range.
template <class T>
concept has_last = requires {
  enum_last(T{});
};

template <class Sink>
concept sizes_structs = requires(Sink sink) {
  sink.close(sink.open());
};

template <class T>
concept has_grown = requires {
  T::known_at(1U);
};

template <class Sink>
concept has_level = requires(Sink sink) {
  sink.level();
};

// A sink whose input is never decoded.
template <class Sink>
concept only_hashes = requires(Sink sink) {
  sink.digest();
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

// A sink that decides how much of each DisplayText is written.
template <class Sink>
concept shortens = requires(Sink sink) {
  sink.shorten(std::string_view());
};

inline constexpr std::uint32_t kPackedMark = 0xffffffff;
inline constexpr std::size_t kLargestUnpacked = 32;  // ids

// A word takes as many bytes as three ids.
template <class Id>
bool should_pack(const IdSet<Id>& set) {
  return set.size() > std::max(kLargestUnpacked, 3 * set.words().size());
}
template <class Id, class T>
bool should_pack(const GroupedMap<Id, T>& map) {
  return map.size() > std::max(kLargestUnpacked, 2 * map.groups().size());
}

template <class T>
concept is_packable = requires(const T& value) {
  should_pack(value);
};

// Without a level, a digest is that of level 1.
template <class Sink>
bool may_pack(const Sink& sink) {
  if constexpr (has_level<Sink>) return sink.level() >= kPackedLevel;
  return !only_hashes<Sink>;
}

template <bool kIsNewer, class Member>
bool is_unused(const std::pair<const Member*, const Member*>& value_and_default) {
  if constexpr (kIsNewer) return *value_and_default.first == *value_and_default.second;
  return false;
}

template <std::size_t kOld, class Visit, std::size_t... I, class... Pairs>
void visit_pairs(const Visit& visit, std::index_sequence<I...>, const Pairs&... pairs) {
  (visit(*pairs.first, is_unused<(I >= kOld)>(pairs)), ...);
}

// Calls `visit` with each member of a struct, and with whether that member was added after level 1
// and has its default. The older members need no comparison operator.
template <class T, class Visit>
void visit_grown(const T& value, const Visit& visit) {
  const T fresh{};
  T::fields(value, [&](const auto&... members) {
    T::fields(fresh, [&](const auto&... initial) {
      visit_pairs<T::known_at(1)>(visit, std::make_index_sequence<sizeof...(initial)>{},
                                  std::pair(&members, &initial)...);
    });
  });
}
}  // namespace serialize_detail

// Writes a container, a variant, a pair or a struct.
template <class Sink, class T>
void write_parts(Sink& sink, const T& value);

// Writes an IdSet or a GroupedMap.
template <class Sink, class T>
void write_packable(Sink& sink, const T& value);

// Writes the canonical encoding of `value` to `sink`. Cannot fail.
template <class Sink, class T>
void write(Sink& sink, const T& value) {
  using namespace serialize_detail;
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
  } else if constexpr (std::is_same_v<T, Notice> && compares<Sink>) {
    // Digests ignore notices (base/notice.h).
  } else if constexpr (std::is_same_v<T, DisplayText> && compares<Sink>) {
    write(sink, value.empty());
  } else if constexpr (std::is_same_v<T, DisplayText> && shortens<Sink>) {
    const std::string_view kept = sink.shorten(value);
    write(sink, static_cast<std::uint32_t>(kept.size()));
    if (!kept.empty()) sink.bytes(kept.data(), kept.size());
  } else if constexpr (is_text<T>) {
    write(sink, static_cast<std::uint32_t>(value.size()));
    if (!value.empty()) sink.bytes(value.data(), value.size());
  } else if constexpr (is_optional<T>::value) {
    write(sink, value.has_value());
    if (value) write(sink, *value);
  } else if constexpr (is_packable<T>) {
    value.empty() ? write(sink, std::uint32_t{0}) : write_packable(sink, value);
  } else if constexpr (is_container<T>) {
    write(sink, static_cast<std::uint32_t>(value.size()));
    if (!value.empty()) write_parts(sink, value);
  } else if constexpr (!std::is_same_v<T, std::monostate>) {
    write_parts(sink, value);
  }
}

template <class Sink, class T>
void write_parts(Sink& sink, const T& value) {
  using namespace serialize_detail;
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
    visit_grown(value, [&](const auto& member, bool unused) {
      if (left == 0) return sink.leave_out(unused);
      --left;
      write(sink, member);
    });
  } else if constexpr (only_hashes<Sink> && has_grown<T>) {
    std::uint32_t position = 0;
    visit_grown(value, [&](const auto& member, bool unused) {
      const bool is_newer = ++position > T::known_at(1);
      if (unused) return;
      if (is_newer) write(sink, position);
      write(sink, member);
    });
  } else {
    T::fields(value, [&](const auto&... members) { (write(sink, members), ...); });
  }
}

enum class Layout { plain, sized };

class Reader {
 public:
  static constexpr std::uint32_t kNewest = 0xffffffff;  // a feature level that includes all members

  explicit Reader(std::string_view input, Layout layout = Layout::plain)
      : rest_(input), layout_(layout) {}
  // Reads the output of a LevelSink of this feature level.
  Reader(std::string_view input, std::uint32_t level) : rest_(input), level_(level) {}

  // Returns false after any decoding error. The decoded value must not be used then.
  [[nodiscard]] bool ok() const { return ok_; }
  // Returns whether the whole input was decoded without an error.
  [[nodiscard]] bool complete() const { return ok_ && rest_.empty(); }

  template <class T>
  void read(T& value) {
    using namespace serialize_detail;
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
  // Reads a string, an optional, a container, a variant, a pair or a struct.
  template <class T>
  void read_parts(T& value) {
    using namespace serialize_detail;
    if constexpr (is_text<T>) {
      const std::uint32_t size = count();
      value = T(rest_.data(), size);
      rest_.remove_prefix(size);
    } else if constexpr (is_optional<T>::value) {
      bool present = false;
      read(present);
      value.reset();  // the member's default may be non-empty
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
  template <class K, class V>
  void read_parts(SharedMap<K, V>& value) {
    const std::uint32_t size = count();
    value.clear();
    for (std::uint32_t i = 0; ok_ && i < size; ++i) {
      K key{};
      V element{};
      read(key);
      if (i > 0 && !(value.rbegin()->first < key)) ok_ = false;
      read(element);
      value.insert_or_assign(std::move(key), std::move(element));
    }
  }
  template <class T>
  void read_parts(Journal<T>& value) {
    const std::size_t size = count();
    value.clear();
    // Reserve room to grow, but at most a few times the size of the input.
    value.reserve(std::min(size + size / 2, 8 * rest_.size() / sizeof(T)));
    for (std::size_t i = 0; ok_ && i < size; ++i) {
      std::uint64_t number = 0;
      read(number);
      if (i > 0 && number <= value.rbegin()->first) ok_ = false;
      if (ok_) read(value[number]);
    }
  }
  template <class Id>
  void read_parts(IdSet<Id>& value) {
    read_packable<typename IdSet<Id>::Words, FlatSet<Id>>(value, IdSet<Id>::from_words,
                                                          [&](Id id) { value.insert(id); });
  }
  template <class Id, class V>
  void read_parts(GroupedMap<Id, V>& value) {
    using Map = GroupedMap<Id, V>;
    read_packable<typename Map::Groups, FlatMap<Id, V>>(value, Map::from_groups, [&](auto& entry) {
      value.insert_or_assign(entry.first, std::move(entry.second));
    });
  }
  template <class Packed, class Unpacked, class T, class Unpack, class Add>
  void read_packable(T& value, const Unpack& unpack, const Add& add) {
    using namespace serialize_detail;
    value.clear();
    const bool is_packed = rest_.starts_with("\xff\xff\xff\xff");
    if (is_packed) {
      rest_.remove_prefix(sizeof kPackedMark);
      Packed packed;
      read(packed);
      std::optional<T> unpacked = ok_ ? unpack(std::move(packed)) : std::nullopt;
      if (unpacked) value = std::move(*unpacked);
    } else {
      Unpacked elements;
      read(elements);
      for (auto& element : elements) add(element);
    }
    // One value has one encoding, with two exceptions: an older recording packs nothing, and a
    // map has fewer groups after its texts were shortened.
    const bool is_due = level_ >= kPackedLevel && should_pack(value);
    const bool may_be_unpacked = !is_due || layout_ == Layout::sized || is_map<T>::value;
    if (is_packed ? !is_due : !may_be_unpacked) ok_ = false;
  }
  template <class T>
  void read_struct(T& value) {
    if (layout_ == Layout::plain) {
      if constexpr (serialize_detail::has_grown<T>) return read_first(value, T::known_at(level_));
      T::fields(value, [&](auto&... members) { (read(members), ...); });
      return;
    }
    const std::uint32_t size = count();
    if (!ok_) return;
    const std::string_view following = rest_.substr(size);
    rest_ = rest_.substr(0, size);
    T::fields(value, [&](auto&... members) { (read_known(members), ...); });
    rest_ = following;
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
  // A member that is missing from a sized struct keeps its default.
  template <class T>
  void read_known(T& member) {
    if (!rest_.empty()) read(member);
  }
  // The size is a compile-time constant, so the memcpy compiles to one load.
  template <class Raw>
  void take(Raw& out) {
    if (rest_.size() < sizeof out) [[unlikely]] {
      ok_ = false;
      return;
    }
    std::memcpy(&out, rest_.data(), sizeof out);
    rest_.remove_prefix(sizeof out);
  }
  // Consumes a count or flag if it is zero. Returns false, and consumes nothing, otherwise.
  template <class Count>
  bool skip_zero() {
    constexpr Count kZero = 0;
    if (rest_.size() < sizeof kZero || std::memcmp(rest_.data(), &kZero, sizeof kZero) != 0) {
      return false;
    }
    rest_.remove_prefix(sizeof kZero);
    return true;
  }
  // Reads a count, and rejects it if it exceeds the number of remaining bytes.
  std::uint32_t count() {
    std::uint32_t n = 0;
    read(n);
    if (n > rest_.size()) ok_ = false;
    return ok_ ? n : 0;
  }
  template <class T, std::size_t... I>
  void read_alternative(T& value, std::size_t index, std::index_sequence<I...>) {
    const bool known = ((index == I ? (read(value.template emplace<I>()), true) : false) || ...);
    if (!known) ok_ = false;
  }

  std::string_view rest_;
  Layout layout_ = Layout::plain;
  std::uint32_t level_ = kNewest;
  bool ok_ = true;
};

// The sink for messages and files. It appends to a string.
class StringSink {
 public:
  // Reserves room for `more` bytes.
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
  // Fields are small, and copying into a preallocated string is cheaper than std::string::append.
  std::string out_;
  std::size_t used_ = 0;  // bytes of out_ that are written

 private:
  [[gnu::noinline]] void grow(std::size_t more) {
    constexpr std::size_t kMinGrowth = 120;  // most messages fit
    expect(std::max({more, used_ / 2, kMinGrowth}));
  }
};

namespace serialize_detail {
struct ComparedBytes : StringSink {
  static constexpr bool kCompares = true;
};
}  // namespace serialize_detail

template <class Sink, class T>
void write_packable(Sink& sink, const T& value) {
  using namespace serialize_detail;
  if constexpr (is_map<T>::value && compares<Sink>) {
    // The groups depend on DisplayText, which must not affect a digest.
    if (may_pack(sink) && value.size() > kLargestUnpacked) {
      FlatMap<std::string, IdSet<typename T::key_type>> merged;
      for (const auto& [ids, element] : value.groups()) {
        ComparedBytes key;
        write(key, element);
        merged[std::move(key).take()].merge(ids);
      }
      write(sink, kPackedMark);
      return write(sink, merged);
    }
  }
  if (!may_pack(sink) || !should_pack(value)) {
    write(sink, static_cast<std::uint32_t>(value.size()));
    return write_parts(sink, value);
  }
  write(sink, kPackedMark);
  if constexpr (is_map<T>::value) {
    write(sink, value.groups());
  } else {
    write(sink, value.words());
  }
}

// Returns the plain encodings of the values, one after the other. Cannot fail.
template <class... Ts>
[[nodiscard]] std::string to_bytes(const Ts&... values) {
  StringSink sink;
  (write(sink, values), ...);
  return std::move(sink).take();
}

// Returns nullopt unless `bytes` is exactly the encoding of one T.
template <class T>
[[nodiscard]] std::optional<T> from_bytes(std::string_view bytes, Layout layout = Layout::plain) {
  Reader reader(bytes, layout);
  std::optional<T> value(std::in_place);
  reader.read(*value);
  if (!reader.complete()) value.reset();
  return value;
}

// Forwards only the members that exist at one feature level.
template <class Sink>
class LevelSink {
 public:
  LevelSink(Sink& sink, std::uint32_t level) : sink_(sink), level_(level) {}

  void bytes(const void* data, std::size_t size) { sink_.bytes(data, size); }
  [[nodiscard]] std::uint32_t level() const { return level_; }
  void leave_out(bool initial) { lossless_ = lossless_ && initial; }
  // Returns whether every omitted member had its default value.
  [[nodiscard]] bool lossless() const { return lossless_; }

 private:
  Sink& sink_;
  const std::uint32_t level_;
  bool lossless_ = true;
};

// A sink that only counts bytes.
struct CountingSink {
  std::size_t total = 0;
  void bytes(const void*, std::size_t size) { total += size; }
};

// Returns the lowest feature level that encodes the value without loss.
template <class T>
[[nodiscard]] std::uint32_t level_of(const T& value) {
  CountingSink counter;
  for (std::uint32_t level = 1;; ++level) {
    LevelSink sink(counter, level);
    write(sink, value);
    if (sink.lossless()) return level;
  }
}

// Returns the length of the value's encoding in bytes, without producing the encoding. The cost
// depends on the number of fields, not on the length of texts. Cannot fail.
template <class T>
[[nodiscard]] std::size_t encoded_size(const T& value) {
  CountingSink counter;
  LevelSink sink(counter, Reader::kNewest);
  write(sink, value);
  return counter.total;
}

// A StringSink for Layout::sized.
class SizedSink : public StringSink {
 public:
  // Starts a struct. Pass the returned offset to close(), which fills in the length.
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
