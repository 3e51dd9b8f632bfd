// FlatMap and FlatSet are a map and a set in one sorted vector, like C++23's flat containers, which
// g++ 12 lacks. They hold per-node data, which is copied and decoded for every message, with one
// allocation. They are encoded like std::map and std::set.
//
// Lookup is O(log n). Insertion and removal are O(n), or amortized O(1) at the end. Both invalidate
// references and iterators.
#pragma once

#include <algorithm>
#include <cstddef>
#include <initializer_list>
#include <iterator>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

namespace clusterd {

// The common base of both. `Value` is the key, or a pair whose first member is the key.
template <class Key, class Value>
class SortedVector {
  static constexpr bool kIsSet = std::is_same_v<Key, Value>;

 public:
  using key_type = Key;
  using value_type = Value;
  using const_iterator = typename std::vector<Value>::const_iterator;
  using iterator =
      std::conditional_t<kIsSet, const_iterator, typename std::vector<Value>::iterator>;

  SortedVector() = default;
  // If several elements have the same key, the first one is kept. The same holds for insert().
  SortedVector(std::initializer_list<Value> values) { insert(values.begin(), values.end()); }
  template <std::input_iterator From>
  SortedVector(From first, From last) {
    insert(first, last);
  }

  [[nodiscard]] iterator begin() { return values_.begin(); }
  [[nodiscard]] iterator end() { return values_.end(); }
  [[nodiscard]] const_iterator begin() const { return values_.begin(); }
  [[nodiscard]] const_iterator end() const { return values_.end(); }
  [[nodiscard]] auto rbegin() const { return values_.rbegin(); }
  [[nodiscard]] std::size_t size() const { return values_.size(); }
  [[nodiscard]] bool empty() const { return values_.empty(); }

  // Returns end() if no element has this key.
  [[nodiscard]] const_iterator find(const Key& key) const {
    const auto place = place_of(key);
    return is_at(place, key) ? place : end();
  }
  [[nodiscard]] iterator find(const Key& key) { return writable(std::as_const(*this).find(key)); }
  [[nodiscard]] bool contains(const Key& key) const { return is_at(place_of(key), key); }
  [[nodiscard]] std::size_t count(const Key& key) const { return contains(key) ? 1 : 0; }

  // Returns the element with the value's key, and whether it was inserted.
  std::pair<iterator, bool> insert(Value value) { return add(key_of(value), std::move(value)); }
  iterator insert(const_iterator /*hint*/, Value value) { return insert(std::move(value)).first; }
  template <std::input_iterator From>
  void insert(From first, From last) {
    for (; first != last; ++first) insert(*first);
  }

  // Returns the following element.
  iterator erase(const_iterator place) { return values_.erase(place); }
  // Both return the number of removed elements.
  std::size_t erase(Key key) {
    return erase_if(*this, [&](const Value& value) { return key_of(value) == key; });
  }
  template <class Predicate>
  friend std::size_t erase_if(SortedVector& from, Predicate matches) {
    return std::erase_if(from.values_, matches);
  }
  void clear() { values_.clear(); }

  friend bool operator==(const SortedVector&, const SortedVector&) = default;

 protected:
  // Constructs an element from `parts`, unless the key is already present.
  template <class... Parts>
  std::pair<iterator, bool> add(const Key& key, Parts&&... parts) {
    if (empty() || key_of(values_.back()) < key) {
      if (empty()) values_.reserve(kFew);
      values_.emplace_back(std::forward<Parts>(parts)...);
      return {end() - 1, true};
    }
    const auto place = place_of(key);
    if (is_at(place, key)) return {writable(place), false};
    return {values_.insert(place, Value(std::forward<Parts>(parts)...)), true};
  }

  std::vector<Value> values_;

 private:
  // Most clusters have at most this many nodes, for which a linear search beats a binary one.
  static constexpr std::ptrdiff_t kFew = 8;

  static const Key& key_of(const Value& value) {
    if constexpr (kIsSet) {
      return value;
    } else {
      return value.first;
    }
  }
  // Returns the first element whose key is not less than `key`.
  [[nodiscard]] const_iterator place_of(const Key& key) const {
    auto first = begin();
    auto last = end();
    while (last - first > kFew) {
      const auto middle = first + (last - first) / 2;
      (key_of(*middle) < key ? first : last) = middle;
    }
    while (first != last && key_of(*first) < key) ++first;
    return first;
  }
  [[nodiscard]] bool is_at(const_iterator place, const Key& key) const {
    return place != end() && key_of(*place) == key;
  }
  [[nodiscard]] iterator writable(const_iterator place) { return begin() + (place - begin()); }
};

template <class Key>
using FlatSet = SortedVector<Key, Key>;

// Callers must not change a key through an iterator.
template <class Key, class T>
class FlatMap : public SortedVector<Key, std::pair<Key, T>> {
 public:
  using mapped_type = T;
  using SortedVector<Key, std::pair<Key, T>>::SortedVector;

  // Returns the element with this key, and whether it was newly constructed from `parts`.
  template <class... Parts>
  auto try_emplace(const Key& key, Parts&&... parts) {
    return this->add(key, std::piecewise_construct, std::forward_as_tuple(key),
                     std::forward_as_tuple(std::forward<Parts>(parts)...));
  }
  template <std::forward_iterator Hint>
  auto try_emplace(Hint, Key&& key) {
    return try_emplace(key).first;
  }
  // Like try_emplace, but also overwrites an existing value.
  auto insert_or_assign(const Key& key, T value) {
    const auto element = try_emplace(key);
    element.first->second = std::move(value);
    return element;
  }
  // Inserts T{} if the key is missing.
  T& operator[](const Key& key) { return try_emplace(key).first->second; }
  // Both throw std::out_of_range if the key is missing.
  [[nodiscard]] const T& at(const Key& key) const {
    return this->values_.at(static_cast<std::size_t>(this->find(key) - this->begin())).second;
  }
  [[nodiscard]] T& at(const Key& key) { return const_cast<T&>(std::as_const(*this).at(key)); }
};

}  // namespace clusterd
