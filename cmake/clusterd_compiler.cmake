# Warnings, sanitizers and the compiler cache, as the target `clusterd_options` that all code of
# ours links, and `clusterd_watched`.

add_library(clusterd_options INTERFACE)
target_include_directories(clusterd_options INTERFACE ${CMAKE_SOURCE_DIR})
target_compile_options(clusterd_options INTERFACE
  -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wswitch -Wnon-virtual-dtor -Wold-style-cast
  # Designated initialisers leave the other fields at their defaults; that is what they are for.
  -Wno-missing-field-initializers)

if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # g++ 12 reports these inside the standard library when optimising (variant, optional, string).
  target_compile_options(clusterd_options INTERFACE
    -Wno-maybe-uninitialized -Wno-restrict -Wno-stringop-overflow -Wno-dangling-pointer)
endif()

if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  # It also reports a capture of `this` that only an empty pack of members leaves unused.
  target_compile_options(clusterd_options INTERFACE -Wno-unused-lambda-capture)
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

# What is watched by the sanitizers: the product, not its unit tests, which take twice as long to
# compile with them and are half of all files. Everybody links their runtime.
add_library(clusterd_watched INTERFACE)
if(CLUSTERD_SANITIZE)
  set(flags -fsanitize=${CLUSTERD_SANITIZE} -fno-sanitize-recover=all)
  target_compile_options(clusterd_watched INTERFACE ${flags})
  target_compile_options(clusterd_options INTERFACE -fno-omit-frame-pointer)
  target_link_options(clusterd_options INTERFACE ${flags})
endif()
if(CLUSTERD_SANITIZE STREQUAL "thread")
  # It must see every atomic, or it reports races that are none.
  target_link_libraries(clusterd_options INTERFACE clusterd_watched)
endif()

find_program(CCACHE ccache)
if(CCACHE)
  # A precompiled header needs this sloppiness, or ccache refuses every file that uses one. The base
  # folder makes what one checkout has compiled serve another one, such as that of a CI run.
  set(CMAKE_CXX_COMPILER_LAUNCHER
    ${CMAKE_COMMAND} -E env
    "CCACHE_SLOPPINESS=pch_defines,time_macros,include_file_mtime,include_file_ctime"
    CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_NOHASHDIR=1
    ${CCACHE})
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    target_compile_options(clusterd_options INTERFACE -fpch-preprocess)
  endif()
endif()
