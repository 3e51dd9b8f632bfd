# Functions that define the libraries and programs. They find source files by glob, so adding a file
# needs no edit. The presets compile the files of a library together (a unity build), because most
# of the compile time goes into templates that those files share. File-local names must therefore be
# unique within a library.

# The optimization of each class of code. Hot code runs for every event or copies disks, and is
# optimized even with the sanitizers. Cold code waits for other programs or for the user, and -Os
# compiles it faster than -O2. Other build types, such as the demo's, use only their own flags.
set(optimization_hot $<$<CONFIG:Debug>:-O1>)
set(optimization_cold $<$<CONFIG:Release,None>:-Os>)

# Parsing these headers takes longer than compiling a typical folder, so they are precompiled. The
# paths are relative, so that ccache can share the result between checkouts.
set(common_headers <algorithm> <deque> <functional> <ranges> <fmt/format.h>
  [["clusterd/model/effect.h"]] [["clusterd/model/event.h"]] [["clusterd/model/state.h"]])
set(system_headers <condition_variable> <filesystem> <fstream> <mutex> <thread> <nlohmann/json.hpp>)
set(empty_main ${CMAKE_BINARY_DIR}/generated/empty_main.cc)
file(CONFIGURE OUTPUT ${empty_main} CONTENT "int main() {}\n")

# clusterd_compile_as(TARGET hot|cold)
#
# Gives the target the optimization of that class, and a precompiled header with the same flags.
function(clusterd_compile_as target class)
  set(headers headers_${class})
  if(NOT TARGET ${headers})
    add_library(${headers} OBJECT ${empty_main})
    target_link_libraries(${headers} PRIVATE clusterd_options clusterd_sanitized fmt::fmt)
    target_compile_options(${headers} PRIVATE ${optimization_${class}})
    target_precompile_headers(${headers} PRIVATE ${common_headers})
    if(class STREQUAL cold)
      target_precompile_headers(${headers} PRIVATE ${system_headers})
    endif()
  endif()
  target_link_libraries(${target} PRIVATE fmt::fmt)
  target_compile_options(${target} PRIVATE ${optimization_${class}})
  target_precompile_headers(${target} REUSE_FROM ${headers})
endfunction()

# clusterd_layer(NAME path [RECURSIVE] [HOT] [DEPENDS layer...] [LIBS target...] [EXCLUDE glob...])
#
# Defines the static library `clusterd_NAME` from path/*.cc, or an interface library if the folder
# has only headers. RECURSIVE includes subfolders. HOT marks hot code; see above.
function(clusterd_layer name path)
  cmake_parse_arguments(PARSE_ARGV 2 arg "RECURSIVE;HOT" "" "DEPENDS;LIBS;EXCLUDE")
  set(glob GLOB)
  if(arg_RECURSIVE)
    set(glob GLOB_RECURSE)
  endif()
  file(${glob} sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/${path}/*.cc)
  foreach(pattern ${arg_EXCLUDE})
    file(GLOB excluded ${CMAKE_SOURCE_DIR}/${path}/${pattern})
    list(REMOVE_ITEM sources ${excluded})
  endforeach()
  list(TRANSFORM arg_DEPENDS PREPEND clusterd_)
  if(sources)
    add_library(clusterd_${name} STATIC ${sources})
    target_link_libraries(clusterd_${name}
      PUBLIC clusterd_options ${arg_DEPENDS} PRIVATE clusterd_sanitized ${arg_LIBS})
    if(arg_HOT)
      clusterd_compile_as(clusterd_${name} hot)
    else()
      clusterd_compile_as(clusterd_${name} cold)
    endif()
  else()
    add_library(clusterd_${name} INTERFACE)
    target_link_libraries(clusterd_${name} INTERFACE clusterd_options ${arg_DEPENDS} ${arg_LIBS})
  endif()
  set_property(GLOBAL APPEND PROPERTY clusterd_layers clusterd_${name})
endfunction()

# clusterd_program(NAME path/main.cc [ALONE] [DEPENDS layer...] [LIBS target...])
#
# Defines the executable NAME from all *.cc files beside main.cc, or from that file ALONE.
function(clusterd_program name main)
  cmake_parse_arguments(PARSE_ARGV 2 arg "ALONE" "" "DEPENDS;LIBS")
  set(sources ${CMAKE_SOURCE_DIR}/${main})
  if(NOT arg_ALONE)
    get_filename_component(path ${main} DIRECTORY)
    file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/${path}/*.cc)
  endif()
  list(TRANSFORM arg_DEPENDS PREPEND clusterd_)
  add_executable(${name} ${sources})
  target_compile_definitions(${name} PRIVATE CLUSTERD_VERSION="${PROJECT_VERSION}")
  target_link_libraries(${name}
    PRIVATE clusterd_options clusterd_sanitized ${arg_DEPENDS} ${arg_LIBS})
  clusterd_compile_as(${name} cold)
endfunction()

# clusterd_engine(area...)
#
# Defines one library for each folder of clusterd/engine, and `clusterd_engine` for the controller.
# With the lint tests, it also links each area into an empty program together with only the
# areas before it. A call to a later area is then a link error.
function(clusterd_engine)
  add_library(empty_main OBJECT EXCLUDE_FROM_ALL ${empty_main})
  set(earlier model)
  foreach(area ${ARGN})
    clusterd_layer(engine_${area} clusterd/engine/${area} RECURSIVE HOT DEPENDS ${earlier})
    if("lint" IN_LIST CLUSTERD_TESTS)
      add_executable(order_${area} $<TARGET_OBJECTS:clusterd_engine_${area}>)
      target_link_libraries(order_${area} PRIVATE empty_main clusterd_${earlier})
      set_target_properties(order_${area} PROPERTIES
        RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/area_order)
    endif()
    set(earlier engine_${area})
  endforeach()
  clusterd_layer(engine clusterd/engine HOT DEPENDS ${earlier})
endfunction()
