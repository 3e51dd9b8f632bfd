// The members of LargeVariant. Only the file that instantiates a variant includes this header.
#pragma once

#include <cstddef>
#include <memory>
#include <utility>
#include <variant>

#include "clusterd/base/large_variant.h"

namespace clusterd {

namespace large_variant_detail {

template <class T, class Variant>
void move_into(Variant& variant, void* value) {
  variant.template emplace<T>(std::move(*static_cast<T*>(value)));
}

template <class T, class Variant>
void copy_into(Variant& variant, const void* value) {
  T copy = *static_cast<const T*>(value);
  move_into<T>(variant, &copy);
}

template <class... Ts>
void assign(std::variant<Ts...>& variant, std::size_t index, void* value) {
  static constexpr void (*kMove[])(std::variant<Ts...>&, void*) = {move_into<Ts>...};
  kMove[index](variant, value);
}

template <class... Ts>
void assign(std::variant<Ts...>& variant, std::size_t index, const void* value) {
  static constexpr void (*kCopy[])(std::variant<Ts...>&, const void*) = {copy_into<Ts>...};
  kCopy[index](variant, value);
}

}  // namespace large_variant_detail

template <class Types>
LargeVariant<Types>::LargeVariant() = default;
template <class Types>
LargeVariant<Types>::LargeVariant(LargeVariant&& other) noexcept = default;
template <class Types>
LargeVariant<Types>::~LargeVariant() = default;

template <class Types>
LargeVariant<Types>::LargeVariant(std::size_t index, const void* value) : LargeVariant() {
  large_variant_detail::assign(*this, index, value);
}

template <class Types>
LargeVariant<Types>::LargeVariant(std::size_t index, void* value) : LargeVariant() {
  large_variant_detail::assign(*this, index, value);
}

template <class Types>
LargeVariant<Types>::LargeVariant(const LargeVariant& other)
    : LargeVariant(other.index(),
                   std::visit([](const auto& value) -> const void* { return &value; }, other)) {}

template <class Types>
LargeVariant<Types>& LargeVariant<Types>::operator=(const LargeVariant& other) {
  return *this = LargeVariant(other);
}

// The assignment of std::variant would compile an assignment for every alternative.
template <class Types>
LargeVariant<Types>& LargeVariant<Types>::operator=(LargeVariant&& other) noexcept {
  if (this != &other) {
    std::destroy_at(this);
    std::construct_at(this, std::move(other));
  }
  return *this;
}

}  // namespace clusterd
