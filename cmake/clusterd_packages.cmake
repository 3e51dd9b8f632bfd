# Installation rules and Debian packages:
#
#   cmake --build --preset release --target package      build/release/*.deb
#
# Every installed file belongs to one component, and each component becomes a package. Units,
# examples, manual pages and runbooks are found by directory, so adding one needs no edit here.

include(GNUInstallDirs)
set(CMAKE_INSTALL_DEFAULT_COMPONENT_NAME clusterd)
set(CPACK_COMPONENTS_ALL clusterd clusterctl clusterd-sim)
set(packaging ${CMAKE_SOURCE_DIR}/packaging)
set(documents ${CMAKE_BINARY_DIR}/documents)

# --- The daemon -----------------------------------------------------------------------------------

foreach(program clusterd clusterd-watchdog clusterd-heartbeat clusterd-ocf clusterd-qemu-hook
                clusterd-mover clusterd-rbd clusterd-receiver clusterd-replicator)
  if(TARGET ${program})
    install(TARGETS ${program} RUNTIME DESTINATION ${CMAKE_INSTALL_SBINDIR})
  endif()
endforeach()
if(TARGET nbdkit-clusterd-plugin)
  install(TARGETS nbdkit-clusterd-plugin LIBRARY DESTINATION lib/clusterd)
endif()
install(DIRECTORY resource-agents/site/storage-adapters DESTINATION lib/clusterd
  USE_SOURCE_PERMISSIONS)
# The hook is a symbolic link: programs do not belong in /etc, and libvirt's AppArmor profile allows
# it to run programs in /usr/sbin.
install(CODE [[
  file(MAKE_DIRECTORY "$ENV{DESTDIR}/etc/libvirt/hooks/qemu.d")
  file(CREATE_LINK "${CMAKE_INSTALL_PREFIX}/sbin/clusterd-qemu-hook"
    "$ENV{DESTDIR}/etc/libvirt/hooks/qemu.d/clusterd" SYMBOLIC)]])
file(GLOB unit_files CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/etc/systemd/*.service)
install(FILES ${unit_files} DESTINATION /lib/systemd/system)
install(DIRECTORY etc/systemd/ DESTINATION /lib/systemd/system FILES_MATCHING PATTERN *.conf)
install(FILES etc/sysusers.d/clusterd.conf DESTINATION /usr/lib/sysusers.d)
install(FILES etc/tmpfiles.d/clusterd.conf DESTINATION /usr/lib/tmpfiles.d)
install(FILES etc/clusterd/clusterd.yaml DESTINATION /etc/clusterd)
install(DIRECTORY etc/corosync etc/prometheus etc/grafana etc/notify etc/automation
  etc/examples/
  DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples USE_SOURCE_PERMISSIONS PATTERN generate.py EXCLUDE)
install(PROGRAMS etc/setup/setup-host etc/examples/migration-certificates
  DESTINATION /usr/share/clusterd)
install(PROGRAMS fencing/contract/fence-contract DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples)
install(FILES docs/README.md SECURITY.md DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(DIRECTORY docs/tutorial docs/how-to docs/reference docs/explanation docs/runbooks
  docs/pictures docs/decisions DESTINATION ${CMAKE_INSTALL_DOCDIR})

# --- clusterctl and the simulator -----------------------------------------------------------------

install(TARGETS clusterctl RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT clusterctl)
install(FILES ${packaging}/completion/words DESTINATION ${CMAKE_INSTALL_DATADIR}/clusterctl
  COMPONENT clusterctl)
install(FILES ${packaging}/completion/clusterctl.bash RENAME clusterctl
  DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions COMPONENT clusterctl)
install(FILES ${packaging}/completion/clusterctl.zsh RENAME _clusterctl
  DESTINATION ${CMAKE_INSTALL_DATADIR}/zsh/vendor-completions COMPONENT clusterctl)
foreach(kind cluster node-settings)
  set(schema ${CMAKE_BINARY_DIR}/${kind}.schema.json)
  add_custom_command(OUTPUT ${schema} COMMAND clusterctl config schema ${kind} > ${schema}
    DEPENDS clusterctl VERBATIM)
  add_custom_target(${kind}-schema ALL DEPENDS ${schema})
  install(FILES ${schema} DESTINATION ${CMAKE_INSTALL_DATADIR}/clusterctl COMPONENT clusterctl)
endforeach()
install(TARGETS clusterd-sim RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT clusterd-sim)

# --- Manual pages, from docs/reference/man/NAME.SECTION.md and each program's --help --------------

find_program(LOWDOWN lowdown REQUIRED)
file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/docs/reference/man/*.md)
foreach(source ${sources})
  get_filename_component(manual ${source} NAME_WLE)
  string(REGEX MATCH "^(.*)\\.([0-9])$" whole ${manual})
  set(program ${CMAKE_MATCH_1})
  set(section ${CMAKE_MATCH_2})
  set(component clusterd)
  if(program IN_LIST CPACK_COMPONENTS_ALL)
    set(component ${program})
  elseif(NOT TARGET ${program} AND NOT section EQUAL 5)
    continue() # The program is not part of this build.
  endif()
  set(page ${documents}/${manual}.gz)
  add_custom_command(OUTPUT ${page}
    COMMAND ${packaging}/manual ${source} ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${page}
    DEPENDS ${packaging}/manual ${source} ${component} VERBATIM)
  install(FILES ${page} DESTINATION ${CMAKE_INSTALL_MANDIR}/man${section} COMPONENT ${component})
  list(APPEND pages ${page})
endforeach()

# --- Runbooks as HTML, which the alerts link to ---------------------------------------------------

file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/docs/runbooks/*.md)
file(MAKE_DIRECTORY ${documents}/runbooks)
# Links between runbooks lead to the HTML pages. Other links lead to the installed Markdown files.
set(rewrite_links [[s/href="([A-Za-z]+)\.md/href="\1.html/g]])
foreach(source ${sources})
  get_filename_component(runbook ${source} NAME_WLE)
  set(page ${documents}/runbooks/${runbook}.html)
  add_custom_command(OUTPUT ${page}
    COMMAND ${LOWDOWN} -s -thtml -M title=${runbook} -o ${page} ${source}
    COMMAND sed -E -i ${rewrite_links} ${page}
    DEPENDS ${source} VERBATIM)
  install(FILES ${page} DESTINATION ${CMAKE_INSTALL_DOCDIR}/runbooks)
  list(APPEND pages ${page})
endforeach()
add_custom_target(manuals ALL DEPENDS ${pages})

# --- Packages -------------------------------------------------------------------------------------

set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGE_NAME clusterd)
set(CPACK_PACKAGE_CONTACT "The clusterd developers <packages@clusterd.dev>")
set(CPACK_PACKAGE_HOMEPAGE_URL https://clusterd.dev)
set(CPACK_PACKAGING_INSTALL_PREFIX /usr)
set(CPACK_STRIP_FILES ON)
set(CPACK_INSTALL_DEFAULT_DIRECTORY_PERMISSIONS
  OWNER_READ OWNER_WRITE OWNER_EXECUTE GROUP_READ GROUP_EXECUTE WORLD_READ WORLD_EXECUTE)
set(CPACK_DEB_COMPONENT_INSTALL ON)
set(CPACK_COMPONENTS_GROUPING ONE_PER_GROUP)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_RELEASE 1 CACHE STRING "Debian revision, as in 0.1.0-REVISION")
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
# Only clusterd-rbd uses Ceph's libraries. It runs only if QEMU uses them too, so they are not
# dependencies of the package.
set(CPACK_PROJECT_CONFIG_FILE ${CMAKE_BINARY_DIR}/generated/cpack_options.cmake)
file(CONFIGURE OUTPUT ${CPACK_PROJECT_CONFIG_FILE}
  CONTENT "set(SHLIBDEPS_EXECUTABLE dpkg-shlibdeps -xlibrados2 -xlibrbd1)\n")
set(CPACK_DEBIAN_COMPRESSION_TYPE xz)

# clusterd_package(NAME section summary description [DEPENDS ..] [RECOMMENDS ..] [SUGGESTS ..])
macro(clusterd_package name section summary description)
  cmake_parse_arguments(arg "" "DEPENDS;RECOMMENDS;SUGGESTS" "" ${ARGN})
  string(TOUPPER ${name} upper)
  set(CPACK_DEBIAN_${upper}_PACKAGE_NAME ${name})
  set(CPACK_DEBIAN_${upper}_PACKAGE_SECTION ${section})
  set(CPACK_COMPONENT_${upper}_DESCRIPTION "${summary}\n${description}")
  set(CPACK_DEBIAN_${upper}_PACKAGE_DEPENDS "${arg_DEPENDS}")
  set(CPACK_DEBIAN_${upper}_PACKAGE_RECOMMENDS "${arg_RECOMMENDS}")
  set(CPACK_DEBIAN_${upper}_PACKAGE_SUGGESTS "${arg_SUGGESTS}")
endmacro()

clusterd_package(clusterd admin "HA cluster manager for virtual machines"
"clusterd keeps libvirt virtual machines running on a Corosync cluster. When a
node fails, clusterd fences it and restarts its virtual machines on the other
nodes. To protect their disks, it waits until the node is confirmed dead."
  # fence-agents recommends the programs that its PDU agents need, but not ipmitool.
  DEPENDS "corosync, libvirt-daemon-system, systemd, fence-agents, ipmitool, restic (>= 0.14), \
fuse3, iproute2, nbdkit, openssl, qemu-utils"
  RECOMMENDS "clusterctl, qemu-system-x86, dnsmasq-base"
  SUGGESTS "corosync-qdevice, openssh-client, \
python3-rbd, qemu-block-extra, resource-agents, clusterd-sim, prometheus")
clusterd_package(clusterctl admin "command-line client for the clusterd HA cluster manager"
"clusterctl shows the status and history of a cluster, applies configuration,
predicts the effect of node failures, and checks nodes for problems that would
prevent a failover."
  # libvirt0 has the schema for domain XML.
  RECOMMENDS "bash-completion, libvirt0, libnbd-bin, openssh-client, sleuthkit"
  SUGGESTS "clusterd, guestfish, libvirt-clients")
clusterd_package(clusterd-sim admin "simulator and replay tool for clusterd"
"clusterd-sim replays the recording of a clusterd daemon and explains each
decision. It also simulates whole clusters with injected faults in virtual
time."
  SUGGESTS "clusterd")

# Maintainer scripts, copyright and changelogs.
foreach(unit_file ${unit_files})
  get_filename_component(unit ${unit_file} NAME)
  string(APPEND CLUSTERD_UNITS " ${unit}")
endforeach()
string(STRIP "${CLUSTERD_UNITS}" CLUSTERD_UNITS)
set(CPACK_DEBIAN_CLUSTERD_PACKAGE_CONTROL_EXTRA ${packaging}/debian/conffiles)
foreach(script postinst prerm postrm)
  configure_file(packaging/debian/${script} ${documents}/${script} @ONLY
    FILE_PERMISSIONS OWNER_READ OWNER_WRITE OWNER_EXECUTE GROUP_READ GROUP_EXECUTE WORLD_READ
                     WORLD_EXECUTE)
  list(APPEND CPACK_DEBIAN_CLUSTERD_PACKAGE_CONTROL_EXTRA ${documents}/${script})
endforeach()
configure_file(packaging/debian/changelog ${documents}/changelog.Debian @ONLY)
configure_file(CHANGELOG.md ${documents}/changelog COPYONLY)
execute_process(COMMAND gzip -9nf ${documents}/changelog.Debian ${documents}/changelog
  COMMAND_ERROR_IS_FATAL ANY)
foreach(component ${CPACK_COMPONENTS_ALL})
  install(FILES packaging/debian/copyright ${documents}/changelog.Debian.gz
    ${documents}/changelog.gz
    DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/${component} COMPONENT ${component})
endforeach()
include(CPack)
