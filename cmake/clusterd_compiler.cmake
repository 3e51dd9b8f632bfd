# Defines the compiler and linker flags. Every target links `clusterd_options`, and the product
# also links `clusterd_sanitized`.

add_library(clusterd_options INTERFACE)
target_include_directories(clusterd_options INTERFACE ${CMAKE_SOURCE_DIR})
target_compile_options(clusterd_options INTERFACE
  -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wswitch -Wnon-virtual-dtor -Wold-style-cast
  # Designated initializers deliberately leave the other fields at their defaults.
  -Wno-missing-field-initializers
  # Some libraries add this flag, and a precompiled header needs the same flags everywhere.
  -pthread
  # Keeps the checkout's path out of __FILE__, so that objects are the same in every checkout.
  -fmacro-prefix-map=${CMAKE_SOURCE_DIR}/=)

if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # g++ 12 reports these inside the standard library when optimising (variant, optional, string).
  target_compile_options(clusterd_options INTERFACE
    -Wno-maybe-uninitialized -Wno-restrict -Wno-stringop-overflow -Wno-dangling-pointer)
  # g++ starts to collect garbage at 1 GiB instead of 128 MiB, which most units never reach.
  target_compile_options(clusterd_options INTERFACE --param=ggc-min-heapsize=1048576)
endif()

if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  # Clang reports a captured `this` that only an empty parameter pack leaves unused. Unlike g++, it
  # also includes sign conversions in -Wconversion.
  target_compile_options(clusterd_options INTERFACE
    -Wno-unused-lambda-capture -Wno-sign-conversion)
endif()

# The flags of `dpkg-buildflags` with hardening=+all on Debian 12, and the stack clash protection
# that Debian 13 adds. Sanitized builds leave them out: fortified calls bypass the sanitizers.
if(NOT CLUSTERD_SANITIZE)
  target_compile_options(clusterd_options INTERFACE
    -fstack-protector-strong -fstack-clash-protection -Wformat -Werror=format-security
    -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2)
  target_link_options(clusterd_options INTERFACE LINKER:-z,relro LINKER:-z,now)
endif()

if(CLUSTERD_WERROR)
  target_compile_options(clusterd_options INTERFACE -Werror)
endif()

# The sanitizers instrument the product but not the unit tests, which would take twice as long to
# compile. Every program links their runtime.
add_library(clusterd_sanitized INTERFACE)
if(CLUSTERD_SANITIZE)
  set(flags -fsanitize=${CLUSTERD_SANITIZE} -fno-sanitize-recover=all)
  target_compile_options(clusterd_sanitized INTERFACE ${flags})
  target_compile_options(clusterd_options INTERFACE -fno-omit-frame-pointer)
  target_link_options(clusterd_options INTERFACE ${flags})
endif()
if("fuzz" IN_LIST CLUSTERD_TESTS)
  # Edge counters guide libFuzzer and barely slow the other tests. The preset `fuzz` also traces
  # comparisons, which finds more in a long run but is expensive.
  target_compile_options(clusterd_sanitized INTERFACE
    -fsanitize-coverage=inline-8bit-counters,pc-table)
endif()
if(CLUSTERD_SANITIZE STREQUAL "thread")
  # The thread sanitizer reports false races unless it sees every atomic operation.
  target_link_libraries(clusterd_options INTERFACE clusterd_sanitized)
endif()

find_program(MOLD mold)
if(MOLD)
  target_link_options(clusterd_options INTERFACE -fuse-ld=mold)
endif()

find_program(CCACHE ccache)
if(CCACHE)
  set(CMAKE_CXX_COMPILER_LAUNCHER
    ${CMAKE_CURRENT_LIST_DIR}/compile_cached ${CMAKE_SOURCE_DIR} ${CCACHE})
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    target_compile_options(clusterd_options INTERFACE -fpch-preprocess)
  else()
    target_compile_options(clusterd_options INTERFACE "SHELL:-Xclang -fno-pch-timestamp")
  endif()
endif()
