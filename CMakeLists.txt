cmake_minimum_required(VERSION 3.25)
project(clusterd VERSION 0.1.0 LANGUAGES CXX)

set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
set(CMAKE_ARCHIVE_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/lib)

set(CLUSTERD_SANITIZE "" CACHE STRING "What -fsanitize= gets for all code of ours; empty: nothing")
option(CLUSTERD_WERROR "Treat warnings as errors" OFF)
option(CLUSTERD_COVERAGE "Let clusterd/engine count what it executes, for tests/coverage" OFF)
set(CLUSTERD_TESTS "unit;sim;ctl;seeds;speed;tidy;web;packaging;lab" CACHE STRING
    "Kinds of tests that ctest knows here: unit sim ctl seeds speed tidy web packaging lab fuzz")
set(CLUSTERD_UNIT_TESTS "" CACHE STRING
    "Only unit and property tests whose path below tests/ begins with this regular expression")

list(APPEND CMAKE_MODULE_PATH ${CMAKE_SOURCE_DIR}/cmake)
include(clusterd_compiler)
include(clusterd_layer)
include(clusterd_assets)

# --- Libraries of others -----------------------------------------------------------------------

find_package(Threads REQUIRED)
find_package(PkgConfig REQUIRED)
foreach(module corosync_common cpg quorum votequorum cmap cfg qb virt virt-qemu)
  set(pkg lib${module})
  pkg_check_modules(${pkg} REQUIRED IMPORTED_TARGET ${pkg})
endforeach()
pkg_check_modules(pugixml REQUIRED IMPORTED_TARGET pugixml)
pkg_check_modules(xxhash REQUIRED IMPORTED_TARGET libxxhash>=0.8) # from then on XXH3 is final
pkg_check_modules(microhttpd REQUIRED IMPORTED_TARGET libmicrohttpd)
pkg_check_modules(sqlite3 REQUIRED IMPORTED_TARGET sqlite3)
pkg_check_modules(gnutls REQUIRED IMPORTED_TARGET gnutls)
pkg_check_modules(crypt REQUIRED IMPORTED_TARGET libcrypt)
pkg_check_modules(systemd REQUIRED IMPORTED_TARGET libsystemd)
find_package(CURL REQUIRED)
find_package(PNG REQUIRED)
find_package(ZLIB REQUIRED)
find_package(yaml-cpp REQUIRED)
find_package(prometheus-cpp REQUIRED)
find_package(nlohmann_json REQUIRED)
find_package(CLI11 REQUIRED)
find_library(TCMALLOC libtcmalloc_minimal.a)

# --- Layers: the table of docs/architecture.md, section "Layers"; tests/tidy reads the includes ---

set(edge base model ports) # what every adapter, resource agent and fencing agent may use

clusterd_layer(base clusterd/base LIBS PkgConfig::xxhash)
clusterd_layer(model clusterd/model DEPENDS base)
clusterd_layer(engine clusterd/engine DEPENDS base model)
clusterd_layer(codec clusterd/codec DEPENDS base model LIBS nlohmann_json::nlohmann_json)
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND NOT CLUSTERD_SANITIZE)
  # These are nothing but tiny templates: g++ runs out of its budget, and calls one for each field.
  set_property(SOURCE clusterd/codec/snapshot.cc clusterd/codec/wire.cc clusterd/codec/validate.cc
    clusterd/model/state_digest.cc PROPERTY COMPILE_OPTIONS --param=inline-unit-growth=400)
endif()
clusterd_layer(config clusterd/config DEPENDS base model 
  LIBS yaml-cpp PkgConfig::pugixml PkgConfig::gnutls)
clusterd_layer(ports clusterd/ports DEPENDS base model)
clusterd_layer(runtime clusterd/runtime DEPENDS base model engine codec ports)
clusterd_layer(web clusterd/web DEPENDS base model ports LIBS nlohmann_json::nlohmann_json)
clusterd_assets(clusterd_web clusterd/web/assets)

clusterd_layer(adapters_qb clusterd/adapters/qb DEPENDS ${edge} LIBS PkgConfig::libqb)
clusterd_layer(adapters_control clusterd/adapters/control DEPENDS ${edge} LIBS Threads::Threads)
clusterd_layer(adapters_corosync clusterd/adapters/corosync DEPENDS ${edge} adapters_process
  LIBS PkgConfig::libcpg PkgConfig::libquorum PkgConfig::libvotequorum PkgConfig::libcmap
       PkgConfig::libcfg PkgConfig::libcorosync_common)
clusterd_layer(adapters_history clusterd/adapters/history DEPENDS ${edge}
  LIBS PkgConfig::sqlite3)
clusterd_layer(adapters_host clusterd/adapters/host DEPENDS ${edge} adapters_process)
clusterd_layer(adapters_process clusterd/adapters/process DEPENDS ${edge})
clusterd_layer(adapters_metrics clusterd/adapters/metrics DEPENDS ${edge}
  LIBS prometheus-cpp::core)
clusterd_layer(adapters_http clusterd/adapters/http DEPENDS ${edge}
  LIBS PkgConfig::microhttpd PkgConfig::gnutls PkgConfig::crypt ZLIB::ZLIB Threads::Threads)
clusterd_layer(adapters_store clusterd/adapters/store DEPENDS ${edge})

clusterd_layer(agent_libvirt resource-agents/libvirt DEPENDS ${edge}
  LIBS PkgConfig::libvirt PkgConfig::libvirt-qemu PkgConfig::pugixml PNG::PNG Threads::Threads)
# Of resource-agents/libvirt it includes one header, guest_agent.h, and links nothing.
clusterd_layer(agent_probes resource-agents/probes DEPENDS ${edge} adapters_process
  LIBS CURL::libcurl nlohmann_json::nlohmann_json Threads::Threads)
clusterd_layer(fencing_agent fencing/agent DEPENDS ${edge} adapters_process LIBS Threads::Threads)
clusterd_layer(fencing_watchdog fencing/watchdog DEPENDS ${edge} adapters_process
  LIBS Threads::Threads)
# Of fencing/watchdog it includes one header, boottime.h, and links nothing.
clusterd_layer(fencing_storage fencing/storage DEPENDS ${edge} adapters_process
  LIBS Threads::Threads)

# --- Programs: built as soon as their main.cc exists ---------------------------------------------

# The simulator without its main, so that the unit tests can use it.
clusterd_layer(simlib tests/sim DEPENDS base model engine codec ports runtime EXCLUDE main.cc)

target_compile_definitions(clusterd_simlib PRIVATE CLUSTERD_VERSION="${PROJECT_VERSION}")

clusterd_program(clusterd-sim tests/sim/main.cc ALONE DEPENDS simlib)
# A third of a simulation is allocating and walking maps: calls that do not cross into a shared
# library, and this allocator, were the fastest (docs/testing.md, "Throughput").
if(TCMALLOC AND NOT CLUSTERD_SANITIZE)
  target_link_libraries(clusterd-sim PRIVATE ${TCMALLOC} -static-libstdc++)
endif()
clusterd_program(scenario_tests tests/scenario/main.cc DEPENDS simlib)
clusterd_program(replay_tests tests/replay/main.cc DEPENDS simlib)
clusterd_program(clusterd clusterd/daemon/main.cc
  DEPENDS base model engine codec config ports runtime web
          adapters_qb adapters_control adapters_corosync adapters_history adapters_host
          adapters_http adapters_metrics adapters_process adapters_store agent_libvirt agent_probes
          fencing_agent fencing_watchdog fencing_storage
  LIBS PkgConfig::systemd Threads::Threads)
if(TARGET clusterd)
  set_property(SOURCE clusterd/daemon/daemon.cc APPEND PROPERTY
    COMPILE_DEFINITIONS CLUSTERD_VERSION="${PROJECT_VERSION}")
endif()
# Without its main, so that the unit tests can use it.
clusterd_layer(ctl clusterd/ctl
  DEPENDS base model codec config engine fencing_agent
          adapters_control adapters_corosync adapters_host adapters_process # corosync: its settings
  LIBS nlohmann_json::nlohmann_json yaml-cpp EXCLUDE main.cc)
clusterd_program(clusterctl clusterd/ctl/main.cc ALONE
  DEPENDS ctl LIBS CLI11::CLI11 nlohmann_json::nlohmann_json)
if(TARGET clusterctl)
  # It reads declarations, not web_config: no GnuTLS on the hosts that only have this.
  target_link_options(clusterctl PRIVATE -Wl,--as-needed)
endif()
clusterd_program(clusterd-watchdog fencing/watchdog/keeper/main.cc
  DEPENDS base fencing_watchdog LIBS Threads::Threads)
clusterd_program(clusterd-heartbeat fencing/storage/keeper/main.cc
  DEPENDS base fencing_storage LIBS Threads::Threads)
clusterd_program(clusterd-qemu-hook resource-agents/libvirt/hook/main.cc
  DEPENDS base model LIBS PkgConfig::pugixml)
target_sources(clusterd-qemu-hook PRIVATE
  resource-agents/libvirt/external_migration.cc resource-agents/libvirt/guard_files.cc
  resource-agents/libvirt/qemu_users.cc resource-agents/libvirt/domain_xml.cc
  resource-agents/libvirt/tpm_state.cc)

# Programs that lab tests run inside a node, each from one file: an adapter against the real thing.
clusterd_program(corosync-probe tests/integration/corosync_group.cc ALONE
  DEPENDS adapters_qb adapters_corosync)
clusterd_program(cpg-garbage tests/integration/cpg_garbage.cc ALONE LIBS PkgConfig::libcpg)
clusterd_program(libvirt-probe tests/integration/libvirt_driver.cc ALONE
  DEPENDS agent_libvirt LIBS PkgConfig::libvirt Threads::Threads)
add_library(true-timerfd MODULE tests/integration/true_timerfd.cc)
set_target_properties(true-timerfd PROPERTIES
  LIBRARY_OUTPUT_DIRECTORY ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})

# The web page of states that are made up: large, or too rare to wait for.
clusterd_program(web-states tests/web/states.cc ALONE
  DEPENDS base model engine codec ports runtime web adapters_http adapters_qb LIBS Threads::Threads)

# Time plans; see tests/bench/README.md.
clusterd_program(placement_bench tests/bench/placement.cc ALONE DEPENDS base model engine)
clusterd_program(plan_file_bench tests/bench/plan_file.cc ALONE
  DEPENDS base model codec config engine)

# --- What hosts get: no sanitizers, and every program ---------------------------------------------

if(NOT CLUSTERD_SANITIZE AND TARGET clusterd AND TARGET clusterctl AND TARGET clusterd-sim)
  include(clusterd_packages)
endif()

# --- Tests --------------------------------------------------------------------------------------

enable_testing()
include(clusterd_tests)
