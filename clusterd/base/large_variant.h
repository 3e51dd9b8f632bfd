// LargeVariant: a std::variant whose constructors, assignments and destructor are compiled once.
//
// For a std::variant with dozens of alternatives, every translation unit that creates, copies or
// destroys one compiles thousands of functions (docs/design/code.md#build-time). This class only
// declares those operations. std::visit, std::get_if and the other accessors work as for its base,
// so a visitor that omits an alternative still does not compile.
//
//     struct ShapeTypes { using Variant = std::variant<Circle, Square>; };
//     using Shape = LargeVariant<ShapeTypes>;
//     extern template class LargeVariant<ShapeTypes>;
//
// One source file includes large_variant_members.h and repeats the last line without `extern`. The
// struct keeps the list of alternatives out of the name of every function that takes a Shape.
#pragma once

#include <cstddef>
#include <type_traits>
#include <variant>

namespace clusterd {

// Returns the index of T in the variant, or std::variant_npos if T is not an alternative.
template <class T, class... Ts>
consteval std::size_t alternative_index(const std::variant<Ts...>*) {
  constexpr bool kMatches[] = {std::is_same_v<T, Ts>...};
  for (std::size_t index = 0; index < sizeof...(Ts); ++index) {
    if (kMatches[index]) return index;
  }
  return std::variant_npos;
}

template <class Types>
class LargeVariant : public Types::Variant {
  using Base = typename Types::Variant;
  template <class T>
  static constexpr std::size_t kIndex =
      alternative_index<std::remove_cvref_t<T>>(static_cast<const Base*>(nullptr));
  template <class T>
  using Address = std::conditional_t<std::is_same_v<T, std::remove_cvref_t<T>>, void*, const void*>;

 public:
  // Holds a default value of the first alternative.
  LargeVariant();
  // Holds `value`, which is moved if it is an rvalue. Its type must be exactly an alternative.
  template <class T>
  requires(kIndex<T> != std::variant_npos) LargeVariant(T&& value)  // NOLINT: implicit on purpose
      : LargeVariant(kIndex<T>, static_cast<Address<T>>(&value)) {}
  LargeVariant(const LargeVariant& other);
  LargeVariant(LargeVariant&& other) noexcept;
  LargeVariant& operator=(const LargeVariant& other);
  LargeVariant& operator=(LargeVariant&& other) noexcept;
  ~LargeVariant();

 private:
  // `value` points to an object of the alternative `index`, which is copied or moved.
  LargeVariant(std::size_t index, const void* value);
  LargeVariant(std::size_t index, void* value);
};

}  // namespace clusterd

template <class Types>
struct std::variant_size<clusterd::LargeVariant<Types>>
    : std::variant_size<typename Types::Variant> {};
