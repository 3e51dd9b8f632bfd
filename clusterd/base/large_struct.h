// Compiles the constructors, assignments, destructor and comparison of a large struct once.
//
// The implicit ones are inline, so every translation unit that copies or destroys the struct would
// compile them for all types below it (docs/design/code.md#build-time). A struct with these
// declarations is not an aggregate, so it has no designated initializers.
#pragma once

// Declares the members. It belongs in the struct, after its data members.
#define CLUSTERD_LARGE_STRUCT(Type)       \
  Type();                                 \
  Type(const Type& other);                \
  Type(Type&& other) noexcept;            \
  Type& operator=(const Type& other);     \
  Type& operator=(Type&& other) noexcept; \
  ~Type();                                \
  bool operator==(const Type& other) const

// Defines them, in one source file.
#define CLUSTERD_DEFINE_LARGE_STRUCT(Type)                \
  Type::Type() = default;                                 \
  Type::Type(const Type& other) = default;                \
  Type::Type(Type&& other) noexcept = default;            \
  Type& Type::operator=(const Type& other) = default;     \
  Type& Type::operator=(Type&& other) noexcept = default; \
  Type::~Type() = default;                                \
  bool Type::operator==(const Type& other) const = default
