// IdSet and GroupedMap hold a fact about each node, such as whether it could start a VM. Most nodes
// have neighboring ids and the same fact, so their size hardly depends on the number of nodes.
//
// `Id` is a StrongId of 32 bits. Both iterate in the order of the ids, and every change invalidates
// references and iterators. Small ones are encoded like std::set and std::map (base/serialize.h).
#pragma once

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <iterator>
#include <optional>
#include <utility>
#include <vector>

#include "clusterd/base/flat_map.h"

namespace clusterd {

// A sparse bitmap. Lookup takes O(log words).
template <class Id>
class IdSet {
 public:
  using key_type = Id;
  using value_type = Id;
  // Bit b of the word with the key k stands for the id 64 * k + b. No word is zero.
  using Words = FlatMap<std::uint32_t, std::uint64_t>;

  class const_iterator {
   public:
    using value_type = Id;
    using difference_type = std::ptrdiff_t;

    const_iterator() = default;
    const_iterator(const IdSet& set, std::optional<Id> id) : set_(&set), id_(id) {}

    Id operator*() const { return *id_; }
    const_iterator& operator++() {
      id_ = set_->first_from(std::uint64_t{id_->value} + 1);
      return *this;
    }
    const_iterator operator++(int) { return std::exchange(*this, ++const_iterator(*this)); }
    bool operator==(const const_iterator& other) const { return id_ == other.id_; }

   private:
    const IdSet* set_ = nullptr;
    std::optional<Id> id_;
  };

  IdSet() = default;
  IdSet(std::initializer_list<Id> ids) { insert(ids.begin(), ids.end()); }
  // Returns nullopt if a word is zero, or stands for ids that do not exist.
  [[nodiscard]] static std::optional<IdSet> from_words(Words words) {
    for (const auto& [key, bits] : words) {
      if (bits == 0 || key > UINT32_MAX / kBits) return std::nullopt;
    }
    IdSet set;
    set.words_ = std::move(words);
    return set;
  }

  [[nodiscard]] const_iterator begin() const { return {*this, first_from(0)}; }
  [[nodiscard]] const_iterator end() const { return {}; }
  [[nodiscard]] const Words& words() const { return words_; }
  [[nodiscard]] bool empty() const { return words_.empty(); }
  // Takes O(words).
  [[nodiscard]] std::size_t size() const {
    std::size_t size = 0;
    for (const auto& [key, bits] : words_) size += static_cast<std::size_t>(std::popcount(bits));
    return size;
  }
  [[nodiscard]] bool contains(Id id) const {
    const auto word = words_.find(id.value / kBits);
    return word != words_.end() && (word->second & bit_of(id)) != 0;
  }
  // Returns the least id whose value is at least `least`, or nullopt. Takes O(words).
  [[nodiscard]] std::optional<Id> first_from(std::uint64_t least) const {
    for (auto [key, bits] : words_) {
      if (key < least / kBits) continue;
      if (key == least / kBits) bits &= ~std::uint64_t{0} << least % kBits;
      if (bits != 0) return Id(key * kBits + static_cast<std::uint32_t>(std::countr_zero(bits)));
    }
    return std::nullopt;
  }

  void insert(Id id) { words_[id.value / kBits] |= bit_of(id); }
  template <std::input_iterator From>
  void insert(From first, From last) {
    for (; first != last; ++first) insert(*first);
  }
  void merge(const IdSet& other) {
    for (const auto& [key, bits] : other.words_) words_[key] |= bits;
  }
  void subtract(const IdSet& other) {
    for (const auto& [key, bits] : other.words_) {
      const auto word = words_.find(key);
      if (word != words_.end() && (word->second &= ~bits) == 0) words_.erase(word);
    }
  }
  void erase(Id id) {
    const auto word = words_.find(id.value / kBits);
    if (word != words_.end() && (word->second &= ~bit_of(id)) == 0) words_.erase(word);
  }
  void clear() { words_.clear(); }

  friend bool operator==(const IdSet&, const IdSet&) = default;

 private:
  static constexpr std::uint32_t kBits = 64;

  static std::uint64_t bit_of(Id id) { return std::uint64_t{1} << id.value % kBits; }

  Words words_;
};

// A map that stores each distinct value once, with the set of its keys. Every operation takes
// O(groups), including a step of an iterator.
template <class Id, class T>
class GroupedMap {
 public:
  using key_type = Id;
  using mapped_type = T;
  // The sets are disjoint, not empty, and ordered by their first ids. Two values are equal only if
  // they were equal in the argument of from_groups().
  using Groups = std::vector<std::pair<IdSet<Id>, T>>;

  class const_iterator {
   public:
    using value_type = std::pair<Id, const T&>;
    using difference_type = std::ptrdiff_t;

    const_iterator() = default;
    explicit const_iterator(const Groups& groups) : groups_(&groups) { seek(0); }

    value_type operator*() const { return {*id_, *value_}; }
    const_iterator& operator++() {
      seek(std::uint64_t{id_->value} + 1);
      return *this;
    }
    const_iterator operator++(int) { return std::exchange(*this, ++const_iterator(*this)); }
    bool operator==(const const_iterator& other) const { return id_ == other.id_; }

   private:
    void seek(std::uint64_t least) {
      id_.reset();
      for (const auto& [ids, value] : *groups_) {
        const std::optional<Id> first = ids.first_from(least);
        if (!first || (id_ && *id_ < *first)) continue;
        id_ = first;
        value_ = &value;
      }
    }

    const Groups* groups_ = nullptr;
    std::optional<Id> id_;
    const T* value_ = nullptr;
  };

  // Returns nullopt unless the sets are as described for Groups.
  [[nodiscard]] static std::optional<GroupedMap> from_groups(Groups groups) {
    GroupedMap map;
    map.groups_ = std::move(groups);
    IdSet<Id> all;
    for (const auto& [ids, value] : map.groups_) {
      if (ids.empty()) return std::nullopt;
      all.merge(ids);
    }
    if (all.size() != map.size() || !std::ranges::is_sorted(map.groups_, {}, first_id)) return {};
    return map;
  }

  [[nodiscard]] const_iterator begin() const { return const_iterator(groups_); }
  [[nodiscard]] const_iterator end() const { return {}; }
  [[nodiscard]] const Groups& groups() const { return groups_; }
  [[nodiscard]] bool empty() const { return groups_.empty(); }
  [[nodiscard]] std::size_t size() const {
    std::size_t size = 0;
    for (const auto& [ids, value] : groups_) size += ids.size();
    return size;
  }
  [[nodiscard]] bool contains(Id id) const { return index_of(id) != groups_.size(); }
  // Returns the value of this key, or T{} if the key is missing.
  [[nodiscard]] const T& get(Id id) const {
    static const T kMissing{};
    const std::size_t index = index_of(id);
    return index == groups_.size() ? kMissing : groups_[index].second;
  }

  void insert_or_assign(Id id, T value) {
    erase(id);
    auto group = std::ranges::find(groups_, value, &Groups::value_type::second);
    if (group == groups_.end()) group = groups_.insert(group, {{}, std::move(value)});
    group->first.insert(id);
    std::ranges::sort(groups_, {}, first_id);
  }
  void erase(Id id) {
    const std::size_t index = index_of(id);
    if (index == groups_.size()) return;
    groups_[index].first.erase(id);
    std::erase_if(groups_, [](const auto& group) { return group.first.empty(); });
    std::ranges::sort(groups_, {}, first_id);
  }
  void clear() { groups_.clear(); }
  // Calls `change` with each key and a copy of its value, which it may modify. The key keeps that
  // copy, or is removed if the copy is then T{}. Takes O(keys * groups).
  template <class Change>
  void edit_each(const Change& change) {
    const GroupedMap before = std::exchange(*this, {});
    for (const auto& [id, old] : before) {
      T value = old;
      change(id, value);
      if (value != T{}) insert_or_assign(id, std::move(value));
    }
  }

  friend bool operator==(const GroupedMap& a, const GroupedMap& b) {
    if (a.groups_ == b.groups_) return true;
    auto other = b.begin();
    for (const auto& entry : a) {
      if (other == b.end() || entry != *other++) return false;
    }
    return other == b.end();
  }

 private:
  static Id first_id(const typename Groups::value_type& group) { return *group.first.begin(); }
  [[nodiscard]] std::size_t index_of(Id id) const {
    std::size_t index = 0;
    while (index < groups_.size() && !groups_[index].first.contains(id)) ++index;
    return index;
  }

  Groups groups_;
};

}  // namespace clusterd
