// SharedMap is an ordered map for data that is copied far more often than it changes, such as the
// declarations of VMs. It has value semantics and is encoded like std::map, but a copy takes
// constant time and shares the elements. Different threads may use different copies.
//
// All lookups and iterators are read-only. Only operator[] returns a mutable reference, and the
// element is never shared afterwards, so the reference stays valid until the element is erased or
// replaced. Prefer insert_or_assign(), because each copy of the map duplicates such an element.
//
// Lookup is O(log n). A change is O(n) pointer copies, or amortized O(1) at the end. It invalidates
// all iterators, and the references to the element that it changes.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <initializer_list>
#include <iterator>
#include <memory>
#include <utility>
#include <vector>

namespace clusterd {

template <class Key, class T>
class SharedMap {
 public:
  using key_type = Key;
  using mapped_type = T;
  using value_type = std::pair<const Key, T>;

 private:
  struct Slot {
    std::shared_ptr<value_type> element;
    bool exposed = false;  // operator[] has returned a reference to it
  };
  struct Table {
    std::vector<Slot> slots;           // sorted by key
    bool exposed = false;              // a slot may be exposed
    std::atomic<bool> shared = false;  // another map has or had this table, so it never changes
  };

 public:
  class const_iterator {
   public:
    using iterator_category = std::bidirectional_iterator_tag;
    using value_type = SharedMap::value_type;
    using difference_type = std::ptrdiff_t;
    using pointer = const value_type*;
    using reference = const value_type&;

    const_iterator() = default;
    explicit const_iterator(const Slot* slot) : slot_(slot) {}
    reference operator*() const { return *slot_->element; }
    pointer operator->() const { return slot_->element.get(); }
    const_iterator& operator++() { return ++slot_, *this; }
    const_iterator& operator--() { return --slot_, *this; }
    const_iterator operator++(int) { return const_iterator(slot_++); }
    const_iterator operator--(int) { return const_iterator(slot_--); }
    friend bool operator==(const_iterator, const_iterator) = default;

   private:
    friend SharedMap;
    const Slot* slot_ = nullptr;
  };
  using iterator = const_iterator;

  SharedMap() = default;
  SharedMap(std::initializer_list<value_type> values) {
    for (const auto& [key, value] : values) emplace(key, value);
  }
  SharedMap(const SharedMap& other) : table_(other.table_) {
    if (!table_) return;
    if (!table_->exposed) {
      table_->shared.store(true, std::memory_order_relaxed);
      return;
    }
    table_ = std::make_shared<Table>();
    table_->slots.reserve(other.size());
    for (const Slot& slot : other.table_->slots) table_->slots.push_back(copy_of(slot));
  }
  SharedMap(SharedMap&&) noexcept = default;
  SharedMap& operator=(const SharedMap& other) {
    if (this != &other) *this = SharedMap(other);
    return *this;
  }
  SharedMap& operator=(SharedMap&&) noexcept = default;
  ~SharedMap() = default;

  [[nodiscard]] const_iterator begin() const { return const_iterator(first()); }
  [[nodiscard]] const_iterator end() const { return const_iterator(first() + size()); }
  [[nodiscard]] auto rbegin() const { return std::reverse_iterator(end()); }
  [[nodiscard]] std::size_t size() const { return table_ ? table_->slots.size() : 0; }
  [[nodiscard]] bool empty() const { return size() == 0; }

  [[nodiscard]] const_iterator lower_bound(const Key& key) const {
    return const_iterator(first() + place_of(key));
  }
  // Returns end() if no element has this key.
  [[nodiscard]] const_iterator find(const Key& key) const {
    return const_iterator(first() + index_of(key));
  }
  [[nodiscard]] bool contains(const Key& key) const { return index_of(key) != size(); }
  [[nodiscard]] std::size_t count(const Key& key) const { return contains(key) ? 1 : 0; }
  // Throws std::out_of_range if the key is missing.
  [[nodiscard]] const T& at(const Key& key) const {
    static const std::vector<Slot> none;
    return (table_ ? table_->slots : none).at(index_of(key)).element->second;
  }

  // Inserts T{} if the key is missing.
  T& operator[](const Key& key) {
    const std::size_t index = index_of(key);
    if (index != size() && first()[index].exposed) return first()[index].element->second;
    Slot slot{std::make_shared<value_type>(key, index == size() ? T{} : at(key)), true};
    T& value = slot.element->second;
    put(std::move(slot));
    table_->exposed = true;
    return value;
  }
  // Returns what operator[] returns for each key, with the key.
  [[nodiscard]] std::vector<std::pair<Key, T&>> edit_all() {
    std::vector<std::pair<Key, T&>> all;
    for (std::size_t i = 0; i < size(); ++i) {
      const Key key = first()[i].element->first;
      all.emplace_back(key, (*this)[key]);
    }
    return all;
  }
  void insert_or_assign(Key key, T value) {
    put({std::make_shared<value_type>(std::move(key), std::move(value))});
  }
  // Keeps an existing element. Returns the element with this key, and whether it was inserted.
  std::pair<const_iterator, bool> emplace(const Key& key, T value) {
    const bool is_new = !contains(key);
    if (is_new) insert_or_assign(key, std::move(value));
    return {find(key), is_new};
  }
  // Like insert_or_assign() for an element of another map, which it shares.
  void adopt(const_iterator element) { put(copy_of(*element.slot_)); }
  // Adds the elements of `other`, which replace those with the same key and another value.
  void overlay(const SharedMap& other) {
    if (other.empty()) return;
    auto merged = std::make_shared<Table>();
    merged->slots.reserve(size() + other.size());
    merged->exposed = table_ && table_->exposed;
    bool changed = false;
    zip(*this, other, [&](const Slot* own, const Slot* added) {
      const bool keeps = added == nullptr || (own != nullptr && is_equal(*own, *added));
      merged->slots.push_back(keeps ? *own : copy_of(*added));
      changed = changed || !keeps;
    });
    if (changed) table_ = std::move(merged);
  }
  // Both return the number of removed elements.
  std::size_t erase(const Key& key) {
    const std::size_t index = index_of(key);
    if (index == size()) return 0;
    std::vector<Slot>& slots = writable();
    slots.erase(slots.begin() + static_cast<std::ptrdiff_t>(index));
    return 1;
  }
  template <class Predicate>
  friend std::size_t erase_if(SharedMap& from, Predicate matches) {
    return std::erase_if(from.writable(),
                         [&](const Slot& slot) { return matches(std::as_const(*slot.element)); });
  }
  void clear() { table_.reset(); }

  // Calls visit(key, old value, new value) in the order of the keys for each element that differs.
  // The values are pointers, of which one is null for an added or removed element. The calls depend
  // only on the values, but a shared element costs just a comparison of pointers.
  template <class Visit>
  friend void for_each_difference(const SharedMap& before, const SharedMap& after, Visit visit) {
    if (before.table_ == after.table_) return;
    const auto value_of = [](const Slot* slot) -> const T* {
      return slot == nullptr ? nullptr : &slot->element->second;
    };
    zip(before, after, [&](const Slot* a, const Slot* b) {
      if (a != nullptr && b != nullptr && is_equal(*a, *b)) return;
      visit((b != nullptr ? b : a)->element->first, value_of(a), value_of(b));
    });
  }

  friend bool operator==(const SharedMap& a, const SharedMap& b) {
    return a.table_ == b.table_ ||
           std::equal(a.first(), a.first() + a.size(), b.first(), b.first() + b.size(), is_equal);
  }

 private:
  static Slot copy_of(const Slot& slot) {
    return slot.exposed ? Slot{std::make_shared<value_type>(*slot.element)} : slot;
  }
  static bool is_equal(const Slot& a, const Slot& b) {
    return a.element == b.element || *a.element == *b.element;
  }
  // Calls `visit` with the slots of each key in both maps. A missing slot is null.
  template <class Visit>
  static void zip(const SharedMap& left, const SharedMap& right, Visit visit) {
    const Slot* a = left.first();
    const Slot* b = right.first();
    const Slot* const a_end = a + left.size();
    const Slot* const b_end = b + right.size();
    while (a != a_end && b != b_end) {
      if (a->element == b->element || a->element->first == b->element->first) {
        visit(a++, b++);
      } else if (a->element->first < b->element->first) {
        visit(a++, nullptr);
      } else {
        visit(nullptr, b++);
      }
    }
    while (a != a_end) visit(a++, nullptr);
    while (b != b_end) visit(nullptr, b++);
  }

  [[nodiscard]] const Slot* first() const { return table_ ? table_->slots.data() : nullptr; }
  // Returns the index of the first element whose key is not less than `key`.
  [[nodiscard]] std::size_t place_of(const Key& key) const {
    const auto is_before = [&](const Slot& slot) { return slot.element->first < key; };
    if (empty() || is_before(table_->slots.back())) return size();
    return static_cast<std::size_t>(std::partition_point(first(), first() + size(), is_before) -
                                    first());
  }
  // Returns size() if the key is missing.
  [[nodiscard]] std::size_t index_of(const Key& key) const {
    const std::size_t place = place_of(key);
    return place != size() && first()[place].element->first == key ? place : size();
  }
  std::vector<Slot>& writable() {
    if (!table_ || table_->shared.load(std::memory_order_relaxed)) {
      auto own = std::make_shared<Table>();
      if (table_) own->slots = table_->slots;
      table_ = std::move(own);
    }
    return table_->slots;
  }
  void put(Slot slot) {
    const std::size_t place = place_of(slot.element->first);
    std::vector<Slot>& slots = writable();
    if (place != slots.size() && slots[place].element->first == slot.element->first) {
      slots[place] = std::move(slot);
    } else {
      slots.insert(slots.begin() + static_cast<std::ptrdiff_t>(place), std::move(slot));
    }
  }

  std::shared_ptr<Table> table_;  // null: empty
};

// The result of an earlier computation, which a function may reuse after comparing its inputs with
// those that the result holds. It is not part of its owner's value: it is neither encoded nor
// compared, and no result may depend on whether it is present.
template <class T>
struct Memo {
  std::shared_ptr<const T> last{};

  friend bool operator==(const Memo&, const Memo&) { return true; }
};

}  // namespace clusterd
