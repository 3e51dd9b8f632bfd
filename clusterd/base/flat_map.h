// FlatMap and FlatSet: std::map and std::set in one sorted vector, as C++23 has them and g++ 12 has
// not. For what has an element for each node: it is copied, decoded and searched at every message,
// and costs one allocation instead of one an element. Both are encoded as their models are.
//
// Finding is O(log n); inserting and erasing are O(n), but at the end amortised O(1). Unlike in
// their models, whatever changes the number of elements voids references and iterators.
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

// What both have in common. `Value` is the key, or a pair that begins with it.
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
  // Of elements with equal keys the first counts, here and wherever one is inserted.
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

  // end(): there is none with this key.
  [[nodiscard]] const_iterator find(const Key& key) const {
    const auto place = place_of(key);
    return is_at(place, key) ? place : end();
  }
  [[nodiscard]] iterator find(const Key& key) { return writable(std::as_const(*this).find(key)); }
  [[nodiscard]] bool contains(const Key& key) const { return is_at(place_of(key), key); }
  [[nodiscard]] std::size_t count(const Key& key) const { return contains(key) ? 1 : 0; }

  // The element with its key, and whether that is new.
  std::pair<iterator, bool> insert(Value value) { return add(key_of(value), std::move(value)); }
  iterator insert(const_iterator /*hint*/, Value value) { return insert(std::move(value)).first; }
  template <std::input_iterator From>
  void insert(From first, From last) {
    for (; first != last; ++first) insert(*first);
  }

  // Gives the element after it.
  iterator erase(const_iterator place) { return values_.erase(place); }
  // Both give how many have gone.
  std::size_t erase(Key key) {
    return erase_if(*this, [&](const Value& value) { return key_of(value) == key; });
  }
  template <class Predicate>
  friend std::size_t erase_if(SortedVector& from, Predicate goes) {
    return std::erase_if(from.values_, goes);
  }
  void clear() { values_.clear(); }

  friend bool operator==(const SortedVector&, const SortedVector&) = default;

 protected:
  // Makes an element of `parts` unless there is one with this key.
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
  static constexpr std::ptrdiff_t kFew = 8;  // are walked sooner than halved; most clusters' nodes

  static const Key& key_of(const Value& value) {
    if constexpr (kIsSet) {
      return value;
    } else {
      return value.first;
    }
  }
  // The first element whose key is not below this one.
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

// Nobody may change a key through an iterator.
template <class Key, class T>
class FlatMap : public SortedVector<Key, std::pair<Key, T>> {
 public:
  using mapped_type = T;
  using SortedVector<Key, std::pair<Key, T>>::SortedVector;

  // The element with this key, and whether it is new: then its value is made of `parts`.
  template <class... Parts>
  auto try_emplace(const Key& key, Parts&&... parts) {
    return this->add(key, std::piecewise_construct, std::forward_as_tuple(key),
                     std::forward_as_tuple(std::forward<Parts>(parts)...));
  }
  template <std::forward_iterator Hint>
  auto try_emplace(Hint, Key&& key) {
    return try_emplace(key).first;
  }
  // The same, but one that is there gets the value, too.
  auto insert_or_assign(const Key& key, T value) {
    const auto element = try_emplace(key);
    element.first->second = std::move(value);
    return element;
  }
  // Makes a T{} if there is none.
  T& operator[](const Key& key) { return try_emplace(key).first->second; }
  // Both throw std::out_of_range if there is none with this key.
  [[nodiscard]] const T& at(const Key& key) const {
    return this->values_.at(static_cast<std::size_t>(this->find(key) - this->begin())).second;
  }
  [[nodiscard]] T& at(const Key& key) { return const_cast<T&>(std::as_const(*this).at(key)); }
};

}  // namespace clusterd
