# Registers the tests with CTest. Each source file in tests/unit and tests/property is one CTest
# entry, such as `unit.engine.log.apply`, which runs `unit_tests` with Catch's file
# filter. The filter ignores folders, so test files must have distinct names.

# clusterd_test_entries(KIND command...)
function(clusterd_test_entries kind)
  file(GLOB_RECURSE files CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/tests/${kind}/*.cc)
  list(FILTER files INCLUDE REGEX "/tests/${CLUSTERD_UNIT_TESTS}")
  target_sources(unit_tests PRIVATE ${files})
  set(seconds 300)
  if(CLUSTERD_SANITIZE)
    set(seconds 1200) # the longest tests take several minutes with a sanitizer
  endif()
  foreach(file ${files})
    get_filename_component(stem ${file} NAME_WLE)
    file(RELATIVE_PATH name ${CMAKE_SOURCE_DIR}/tests/${kind} ${file})
    string(REGEX REPLACE "(_test)?\\.cc$" "" name ${name})
    string(REPLACE "/" "." name ${name})
    add_test(NAME ${kind}.${name} COMMAND ${ARGN} "[#${stem}]")
    set_tests_properties(${kind}.${name} PROPERTIES LABELS ${kind} TIMEOUT ${seconds}
      ENVIRONMENT TSAN_OPTIONS=suppressions=${CMAKE_SOURCE_DIR}/tests/tsan.supp)
    set_property(TEST ${kind}.${name} APPEND PROPERTY
      ENVIRONMENT LSAN_OPTIONS=suppressions=${CMAKE_SOURCE_DIR}/tests/lsan.supp)
  endforeach()
endfunction()

function(clusterd_unit_tests)
  find_package(Catch2 REQUIRED) # 2.13 or 3; a requested version would exclude the other one
  # A file without a test must fail. That is the default since version 3, which rejects the option.
  set(run_file unit_tests --filenames-as-tags)
  if(Catch2_VERSION VERSION_LESS 3)
    list(APPEND run_file --warn NoTests)
  endif()
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/tests/support/*.cc)
  add_executable(unit_tests ${sources})
  get_property(layers GLOBAL PROPERTY clusterd_layers)
  target_link_libraries(unit_tests PRIVATE
    clusterd_options ${layers} Catch2::Catch2WithMain nlohmann_json::nlohmann_json CURL::libcurl
    PkgConfig::gnutls PkgConfig::crypt)
  # Only this file depends on the checkout's path, so ccache can share all other objects.
  set_source_files_properties(${CMAKE_SOURCE_DIR}/tests/support/source_file.cc PROPERTIES
    COMPILE_DEFINITIONS CLUSTERD_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
  # Many test files are compiled together, so each has its own namespace.
  set_target_properties(unit_tests PROPERTIES UNITY_BUILD_BATCH_SIZE 20)
  target_compile_options(unit_tests PRIVATE -O0)
  target_precompile_headers(unit_tests PRIVATE
    [["tests/support/catch.h"]] ${common_headers} ${system_headers})
  add_dependencies(unit_tests clusterd-ocf) # ocf_agents_test runs it
  add_dependencies(unit_tests clusterd-launcher clusterd-replicator) # jobs run them
  add_dependencies(unit_tests clusterd-nfs) # nfs_adapter_test runs it
  clusterd_test_entries(unit ${run_file})
  clusterd_test_entries(property ${run_file})
  # This test runs clusterd-receiver, whose sandbox needs root.
  target_sources(unit_tests PRIVATE ${CMAKE_SOURCE_DIR}/tests/integration/site_link.cc)
  add_dependencies(unit_tests clusterd-receiver)
  if("lab" IN_LIST CLUSTERD_TESTS)
    add_test(NAME integration.site_link
      COMMAND ${run_file} "[#site_link]")
    set_tests_properties(integration.site_link PROPERTIES LABELS lab TIMEOUT 300)
  endif()
  # This test needs root, restic, FUSE and a loop device.
  target_sources(unit_tests PRIVATE ${CMAKE_SOURCE_DIR}/tests/integration/replica_storage.cc)
  add_dependencies(unit_tests clusterd-mover)
  add_test(NAME integration.replica_storage
    COMMAND ${run_file} "[#replica_storage]")
  set_tests_properties(integration.replica_storage PROPERTIES LABELS full TIMEOUT 300)
  # This test needs root for a mount namespace.
  target_sources(unit_tests PRIVATE ${CMAKE_SOURCE_DIR}/tests/integration/released_replicas.cc)
  if("lab" IN_LIST CLUSTERD_TESTS)
    add_test(NAME integration.released_replicas COMMAND ${run_file} "[#released_replicas]")
    set_tests_properties(integration.released_replicas PROPERTIES LABELS lab TIMEOUT 300)
  endif()
  # This test needs root, LVM and loop devices.
  target_sources(unit_tests PRIVATE ${CMAKE_SOURCE_DIR}/tests/integration/volume_group.cc)
  add_test(NAME integration.volume_group COMMAND ${run_file} "[#volume_group]")
  set_tests_properties(integration.volume_group PROPERTIES LABELS full TIMEOUT 300)
  # This test needs ipmi_sim and the fence agents from tests/lab/packages.
  target_sources(unit_tests PRIVATE ${CMAKE_SOURCE_DIR}/tests/integration/fence_ipmi.cc)
  add_test(NAME integration.fence_ipmi
    COMMAND ${run_file} "[#fence_ipmi]")
  add_test(NAME integration.fence_secrets
    COMMAND ${CMAKE_SOURCE_DIR}/tests/integration/fence_secrets.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  set_tests_properties(integration.fence_ipmi integration.fence_secrets
    PROPERTIES LABELS full TIMEOUT 300)
  # This test needs root, QEMU, and libvirt's QEMU driver.
  target_sources(unit_tests PRIVATE ${CMAKE_SOURCE_DIR}/tests/integration/bitmap_handover.cc)
  add_test(NAME integration.bitmap_handover
    COMMAND ${run_file} "[#bitmap_handover]")
  add_test(NAME integration.mirror_flush
    COMMAND ${CMAKE_SOURCE_DIR}/tests/integration/mirror_flush.py)
  set_tests_properties(integration.bitmap_handover integration.mirror_flush
    PROPERTIES LABELS full TIMEOUT 300)
endfunction()

function(clusterd_sim_tests)
  clusterd_program(replay_tests tests/replay/main.cc DEPENDS simlib)
  add_test(NAME sim.seeds_replayed COMMAND clusterd-sim --seed 1 --seeds 20 --check-replay)
  set_tests_properties(sim.seeds_replayed PROPERTIES LABELS sim TIMEOUT 600)
  file(GLOB files CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/tests/scenario/*/*.scn)
  foreach(file ${files})
    get_filename_component(name ${file} NAME_WLE)
    add_test(NAME scenario.${name} COMMAND scenario_tests ${file})
    set_tests_properties(scenario.${name} PROPERTIES LABELS scenario TIMEOUT 120)
  endforeach()
  file(GLOB files CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/tests/replay/cases/*.rec)
  foreach(file ${files})
    get_filename_component(name ${file} NAME_WLE)
    add_test(NAME replay.${name} COMMAND replay_tests ${file})
    set_tests_properties(replay.${name} PROPERTIES LABELS replay TIMEOUT 120)
  endforeach()
endfunction()

# Transcripts of the commands that need no daemon, and the contract test for fence agents.
function(clusterd_ctl_tests)
  add_test(NAME ctl.transcripts COMMAND ${CMAKE_SOURCE_DIR}/tests/ctl/transcripts.py
    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  add_test(NAME ctl.vm_selectors COMMAND ${CMAKE_SOURCE_DIR}/tests/ctl/vm_selectors.py
    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  set_tests_properties(ctl.vm_selectors PROPERTIES LABELS ctl TIMEOUT 300)
  add_test(NAME ctl.fence_contract COMMAND ${CMAKE_SOURCE_DIR}/tests/ctl/fence_contract.py)
  add_test(NAME ctl.config_schema COMMAND ${CMAKE_SOURCE_DIR}/tests/ctl/config_schema.py
    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  add_test(NAME ctl.import_pacemaker COMMAND ${CMAKE_SOURCE_DIR}/tests/ctl/import_pacemaker.py
    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  add_test(NAME ctl.bench_recipes COMMAND ${CMAKE_SOURCE_DIR}/tests/ctl/bench_recipes.py
    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  add_test(NAME ctl.setup_host COMMAND ${CMAKE_SOURCE_DIR}/tests/ctl/setup_host.py)
  add_test(NAME ctl.nfs_owner COMMAND ${CMAKE_SOURCE_DIR}/tests/ctl/nfs_owner.py)
  set_tests_properties(ctl.transcripts ctl.fence_contract ctl.config_schema ctl.import_pacemaker
    ctl.bench_recipes ctl.setup_host ctl.nfs_owner PROPERTIES LABELS ctl TIMEOUT 300)
  # It downloads Debian's cloud-init.
  add_test(NAME integration.cloud_init COMMAND ${CMAKE_SOURCE_DIR}/tests/cloud_init/oracle.py)
  set_tests_properties(integration.cloud_init PROPERTIES LABELS full TIMEOUT 300)
endfunction()

# The benchmarks are built only on request. docs/reference/benchmarks.md describes them.
clusterd_program(placement_bench tests/bench/placement.cc ALONE DEPENDS engine notices)
clusterd_program(plan_file_bench tests/bench/plan_file.cc ALONE DEPENDS codec config engine)
clusterd_program(simulated_satellites tests/bench/simulated_satellites.cc ALONE
  DEPENDS simlib adapters_satellites LIBS Threads::Threads)
set_target_properties(placement_bench plan_file_bench simulated_satellites
  PROPERTIES EXCLUDE_FROM_ALL ON)

# Tests the web console in a real browser, with synthetic states that are large or rare.
function(clusterd_web_tests)
  clusterd_program(web-states tests/web/states.cc ALONE
    DEPENDS runtime web adapters_http adapters_qb LIBS Threads::Threads)
  add_test(NAME web.page COMMAND ${CMAKE_SOURCE_DIR}/tests/web/page.mjs $<TARGET_FILE:web-states>)
  add_test(NAME web.grafana_schema COMMAND ${CMAKE_SOURCE_DIR}/tests/web/grafana_schema.mjs)
  set_tests_properties(web.grafana_schema PROPERTIES LABELS web TIMEOUT 120)
  set_tests_properties(web.page PROPERTIES LABELS web TIMEOUT 600 COST 300)
endfunction()

# Needs an optimized build.
function(clusterd_seeds_tests)
  # In this range, each pair of workloads is active in at least two seeds.
  add_test(NAME sim.seeds COMMAND clusterd-sim --seed 5410001 --seeds 350 --require-pairs)
  # In this one, a snapshot revert follows a change of a disk that the node cannot log.
  add_test(NAME sim.revert_unlogged COMMAND clusterd-sim --seed 4419517 --seeds 1)
  # In this one, the faults end while the cluster is disarmed, and a rule is then broken.
  add_test(NAME sim.left_disarmed COMMAND clusterd-sim --seed 4801086 --seeds 1)
  file(GLOB files CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/tests/scenario/*/*.scn)
  add_test(NAME sim.scenarios_without_luck COMMAND scenario_tests --other-seeds ${files})
  add_test(NAME sim.task_pairs COMMAND clusterd-sim --task-pairs)
  set_tests_properties(sim.seeds sim.revert_unlogged sim.left_disarmed
    PROPERTIES LABELS sim TIMEOUT 1200 COST 300)
  set_tests_properties(sim.scenarios_without_luck sim.task_pairs
    PROPERTIES LABELS full TIMEOUT 1200)
endfunction()

function(clusterd_lint_tests)
  foreach(name layers terms coverage docs)
    set(script ${CMAKE_SOURCE_DIR}/tests/lint/${name}.py)
    add_test(NAME lint.${name} COMMAND /usr/bin/python3 ${script}
      WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
    add_test(NAME lint.${name}_selftest COMMAND /usr/bin/python3 ${script} --selftest
      WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
    set_tests_properties(lint.${name} lint.${name}_selftest PROPERTIES LABELS lint TIMEOUT 120)
  endforeach()
  set(documented ${CMAKE_SOURCE_DIR}/tests/lint/documented.py)
  add_test(NAME lint.documented COMMAND ${documented} ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  add_test(NAME lint.documented_selftest COMMAND ${documented} --selftest)
  set_tests_properties(lint.documented lint.documented_selftest PROPERTIES LABELS lint TIMEOUT 120)
  # clang-tidy needs about 20 s for each file, so only a shard gives it all new files.
  set(standard ${CMAKE_SOURCE_DIR}/tests/lint/standard.py)
  add_test(NAME lint.standard COMMAND ${standard} --skip=clang_tidy --jobs=1)
  add_test(NAME lint.standard_selftest COMMAND ${CMAKE_SOURCE_DIR}/tests/lint/standard_selftest.py)
  add_test(NAME lint.clang_tidy_recent COMMAND ${standard} --only=clang_tidy --recent=4 --jobs=1)
  add_test(NAME lint.clang_tidy_all COMMAND ${standard} --only=clang_tidy)
  set_tests_properties(lint.standard lint.standard_selftest
    PROPERTIES LABELS lint TIMEOUT 300 SKIP_RETURN_CODE 77)
  set_tests_properties(lint.clang_tidy_recent
    PROPERTIES LABELS clang-tidy TIMEOUT 900 COST 200 SKIP_RETURN_CODE 77)
  set_tests_properties(lint.clang_tidy_all
    PROPERTIES LABELS full RUN_SERIAL ON TIMEOUT 5400 SKIP_RETURN_CODE 77)
  # Alert rules, metrics, runbooks and dashboards.
  add_test(NAME lint.alerts COMMAND ${CMAKE_SOURCE_DIR}/tests/alerts/check.py)
  add_test(NAME lint.alerts_selftest COMMAND ${CMAKE_SOURCE_DIR}/tests/alerts/check.py --selftest)
  set_tests_properties(lint.alerts PROPERTIES LABELS lint TIMEOUT 300)
  set_tests_properties(lint.alerts_selftest PROPERTIES LABELS full TIMEOUT 300)
  add_test(NAME lint.mutants COMMAND ${CMAKE_SOURCE_DIR}/tests/mutants/run --fits)
  add_test(NAME lint.report COMMAND ${CMAKE_SOURCE_DIR}/tests/report --check)
  add_test(NAME lint.build_progress COMMAND ${CMAKE_SOURCE_DIR}/tests/build_progress --selftest)
  add_test(NAME lint.next_version COMMAND ${CMAKE_SOURCE_DIR}/tests/lab/build-next-version --check)
  set_tests_properties(lint.mutants lint.report lint.build_progress lint.next_version
    PROPERTIES LABELS lint TIMEOUT 60)
endfunction()

# Installs the packages in a clean Debian system, and compares the manuals with the programs.
function(clusterd_packaging_tests)
  if(NOT TARGET manuals)
    return()
  endif()
  add_test(NAME packaging.manuals COMMAND ${CMAKE_SOURCE_DIR}/tests/packaging/manuals.py
    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  add_test(NAME packaging.packages COMMAND ${CMAKE_SOURCE_DIR}/tests/packaging/packages
    ${CMAKE_BINARY_DIR})
  add_test(NAME packaging.cmake_install COMMAND ${CMAKE_SOURCE_DIR}/tests/packaging/cmake_install
    ${CMAKE_BINARY_DIR})
  add_test(NAME packaging.compiler_cache COMMAND ${CMAKE_SOURCE_DIR}/tests/packaging/compiler_cache)
  # The first run on a machine creates the clean Debian system.
  set_tests_properties(packaging.manuals packaging.packages packaging.cmake_install
    packaging.compiler_cache PROPERTIES LABELS packaging TIMEOUT 1200)
  foreach(release bookworm trixie)
    add_test(NAME packaging.${release}
      COMMAND ${CMAKE_SOURCE_DIR}/tests/packaging/release ${release})
    set_tests_properties(packaging.${release} PROPERTIES LABELS full RUN_SERIAL ON TIMEOUT 5400
      ENVIRONMENT "CLUSTERD_BIN_DIR=${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  endforeach()
endfunction()

# Registers one file of tests/lab/scenarios. docs/development/testing.md describes the comments
# `# ctest:` and `# capability:` among its first ten lines.
function(clusterd_lab_scenario file)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${file})
  execute_process(COMMAND head -n 10 ${file} OUTPUT_VARIABLE top)
  get_filename_component(name ${file} NAME_WLE)
  set(tests "")
  if(top MATCHES "# capability:")
    foreach(platform debian12 debian13 debian13-backports)
      add_test(NAME platform.${platform}.${name} COMMAND ${file} --platform ${platform})
      list(APPEND tests platform.${platform}.${name})
    endforeach()
  endif()
  # A long test that runs on the platforms would show nothing new with the machine's software.
  if(NOT (tests AND top MATCHES "# ctest: full"))
    add_test(NAME lab.${name} COMMAND ${file})
    list(APPEND tests lab.${name})
  endif()
  set(timeout 600)
  if(top MATCHES "# ctest:[^\n]* timeout=([0-9]+)")
    set(timeout ${CMAKE_MATCH_1})
  endif()
  # COST starts the longest tests first. The lock is for the name of the lab.
  set_tests_properties(${tests} PROPERTIES
    LABELS full TIMEOUT ${timeout} COST ${timeout} RESOURCE_LOCK ${name} SKIP_RETURN_CODE 77
    WORKING_DIRECTORY ${CMAKE_SOURCE_DIR}
    ENVIRONMENT "CLUSTERD_BIN_DIR=${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  if(NOT top MATCHES "# ctest: full")
    set_tests_properties(lab.${name} PROPERTIES LABELS lab)
  endif()
  if(top MATCHES "# ctest:[^\n]* alone")
    set_tests_properties(${tests} PROPERTIES RUN_SERIAL ON)
  endif()
endfunction()

function(clusterd_lab_tests)
  # These programs run inside a lab node, and test one adapter against the real service.
  clusterd_program(corosync-probe tests/integration/corosync_group.cc ALONE
    DEPENDS adapters_qb adapters_corosync)
  clusterd_program(cpg-garbage tests/integration/cpg_garbage.cc ALONE LIBS PkgConfig::libcpg)
  clusterd_program(libvirt-probe tests/integration/libvirt_driver.cc ALONE
    DEPENDS agent_libvirt LIBS PkgConfig::libvirt Threads::Threads)
  add_library(true-timerfd MODULE tests/integration/true_timerfd.cc)
  set_target_properties(true-timerfd PROPERTIES
    LIBRARY_OUTPUT_DIRECTORY ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  foreach(name points restore serve access damage lost_parent newest deaths two_clusters sftp
               holes comparison read_back known_snapshot)
    add_test(NAME lab.mover_${name} COMMAND ${CMAKE_SOURCE_DIR}/tests/integration/mover.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${name})
    set(label full)
    if(name STREQUAL points)
      set(label lab)
    endif()
    set_tests_properties(lab.mover_${name} PROPERTIES LABELS ${label} TIMEOUT 300)
  endforeach()
  add_test(NAME lab.backup_server COMMAND ${CMAKE_SOURCE_DIR}/tests/integration/backup_server.py
    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  set_tests_properties(lab.backup_server PROPERTIES LABELS full TIMEOUT 600)
  add_test(NAME lab.nfs_helper COMMAND ${CMAKE_SOURCE_DIR}/tests/integration/nfs_release.py
    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  set_tests_properties(lab.nfs_helper PROPERTIES LABELS lab TIMEOUT 300)
  # Some mutants are detected by the tests of the mover.
  add_test(NAME mutants
    COMMAND ${CMAKE_SOURCE_DIR}/tests/mutants/run --build-dir ${CMAKE_BINARY_DIR} --no-build)
  set_tests_properties(mutants PROPERTIES LABELS full RUN_SERIAL ON TIMEOUT 5400)
  file(GLOB files CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/tests/lab/scenarios/*.py)
  foreach(file ${files})
    execute_process(COMMAND test -x ${file} RESULT_VARIABLE not_executable)
    if(NOT not_executable)
      clusterd_lab_scenario(${file})
    endif()
  endforeach()
  # The first run on a machine creates the platform's root directory.
  set_tests_properties(platform.debian13.backup_basic PROPERTIES LABELS lab TIMEOUT 1800)
endfunction()

# Every tests/fuzz/NAME.cc is a libFuzzer target `fuzz_NAME`. Its line `// runs: N` sets the number
# of inputs that CTest tries.
function(clusterd_fuzz_tests)
  add_library(fuzz_support STATIC tests/fuzz/support/entry.cc)
  # The preset `fuzz` compiles only these layers and those that they depend on.
  set(layers adapters_console adapters_control adapters_http adapters_satellites adapters_store
    agent_drbd agent_libvirt agent_probes codec config domain fencing_agent fencing_storage runtime
    site_delta web)
  list(TRANSFORM layers PREPEND clusterd_)
  target_link_libraries(fuzz_support PUBLIC clusterd_options clusterd_sanitized ${layers}
    PkgConfig::pugixml PNG::PNG yaml-cpp nlohmann_json::nlohmann_json)
  add_custom_target(fuzz_targets)
  file(GLOB files CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/tests/fuzz/*.cc)
  foreach(file ${files})
    get_filename_component(name ${file} NAME_WLE)
    add_executable(fuzz_${name} ${file})
    target_link_libraries(fuzz_${name} PRIVATE fuzz_support)
    target_link_options(fuzz_${name} PRIVATE -fsanitize=fuzzer)
    clusterd_compile_as(fuzz_${name} cold)
    add_dependencies(fuzz_targets fuzz_${name})
    file(STRINGS ${file} runs REGEX "^// runs: [0-9]+$" LIMIT_COUNT 1)
    string(REGEX REPLACE "[^0-9]" "" runs "${runs}")
    add_test(NAME fuzz.${name}
      COMMAND ${CMAKE_SOURCE_DIR}/tests/fuzz/run --build-dir ${CMAKE_BINARY_DIR}
              --runs ${runs} ${name})
    set_tests_properties(fuzz.${name} PROPERTIES LABELS fuzz TIMEOUT 120)
  endforeach()
  add_executable(fuzz_corpus EXCLUDE_FROM_ALL tests/fuzz/support/corpus/main.cc)
  target_link_libraries(fuzz_corpus PRIVATE fuzz_support)
endfunction()

foreach(kind ${CLUSTERD_TESTS})
  cmake_language(CALL clusterd_${kind}_tests)
endforeach()
if(CLUSTERD_COVERAGE)
  # Without early inlining and exceptions, which the engine does not use, every branch that gcov
  # counts is a branch in the source.
  get_property(engine GLOBAL PROPERTY clusterd_layers)
  list(FILTER engine INCLUDE REGEX "^clusterd_engine")
  foreach(target ${engine})
    target_compile_options(${target} PRIVATE
      --coverage -fprofile-filter-files=clusterd/engine/ -O1 -fno-early-inlining -fno-exceptions)
    target_link_options(${target} INTERFACE --coverage)
    set_target_properties(${target} PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
  endforeach()
endif()
