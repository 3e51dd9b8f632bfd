// Defines fields() (base/serialize.h) from a list of members, in which `s` is the struct.
#pragma once

#define CLUSTERD_FIELDS(...)                            \
  template <class Self, class F>                        \
  static void fields([[maybe_unused]] Self& s, F&& f) { \
    f(__VA_ARGS__);                                     \
  }                                                     \
  static_assert(true, "requires a semicolon")
