# Installation rules, for `cmake --install` and for debian/rules.
#
# Every installed file belongs to one component, and each component becomes a package. Units,
# examples, manual pages and runbooks are found by directory, so adding one needs no edit here.

# The units, the programs and `cluster setup` on other hosts refer to installed files below /usr.
if(CMAKE_INSTALL_PREFIX_INITIALIZED_TO_DEFAULT)
  set(CMAKE_INSTALL_PREFIX /usr CACHE PATH "The installation prefix; only /usr works" FORCE)
endif()
install(CODE [[
  if(NOT CMAKE_INSTALL_PREFIX STREQUAL "/usr")
    message(FATAL_ERROR "clusterd must be installed with the prefix /usr, not "
      "${CMAKE_INSTALL_PREFIX}. Set DESTDIR to install into a staging directory.")
  endif()]] ALL_COMPONENTS)

include(GNUInstallDirs)
set(CMAKE_INSTALL_DEFAULT_COMPONENT_NAME clusterd)
set(packaging ${CMAKE_SOURCE_DIR}/packaging)
set(documents ${CMAKE_BINARY_DIR}/documents)

# Sets `result` to the package that has a program and its manual.
function(package_of program result)
  set(clusterctl clusterctl)
  set(clusterd-launcher clusterctl) # the daemon and the mover need it, and depend on clusterctl
  set(clusterd-mover clusterd-backup)
  set(clusterd-sim clusterd-sim)
  set(fence_clusterd fence-agents-clusterd)
  if(DEFINED ${program})
    set(${result} ${${program}} PARENT_SCOPE)
  else()
    set(${result} clusterd PARENT_SCOPE)
  endif()
endfunction()

# --- The daemon -----------------------------------------------------------------------------------

foreach(program clusterd clusterd-watchdog clusterd-heartbeat clusterd-ocf clusterd-qemu-hook
                clusterd-launcher clusterd-mover clusterd-rbd clusterd-receiver clusterd-replicator
                clusterd-beacon clusterd-nfs)
  package_of(${program} component)
  install(TARGETS ${program} RUNTIME DESTINATION ${CMAKE_INSTALL_SBINDIR} COMPONENT ${component})
endforeach()
install(TARGETS clusterd-dhcp-preload LIBRARY DESTINATION lib/clusterd)
install(PROGRAMS fencing/helpers/describe-redfish DESTINATION lib/clusterd)
install(FILES fencing/helpers/agent_library.py fencing/helpers/fencing.py
  fencing/helpers/fencing_snmp.py fencing/helpers/snmp.conf DESTINATION lib/clusterd)
if(TARGET canary)
  install(FILES ${canary_image} DESTINATION lib/clusterd)
endif()
install(DIRECTORY clusterd/site/storage-adapters DESTINATION lib/clusterd
  USE_SOURCE_PERMISSIONS)
# The hook is a symbolic link: programs do not belong in /etc, and libvirt's AppArmor profile allows
# it to run programs in /usr/sbin.
install(CODE [[
  file(MAKE_DIRECTORY "$ENV{DESTDIR}/etc/libvirt/hooks/qemu.d")
  file(CREATE_LINK "${CMAKE_INSTALL_PREFIX}/sbin/clusterd-qemu-hook"
    "$ENV{DESTDIR}/etc/libvirt/hooks/qemu.d/clusterd" SYMBOLIC)]])
file(GLOB unit_files CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/etc/systemd/*.service
  ${CMAKE_SOURCE_DIR}/etc/systemd/*.timer)
install(FILES ${unit_files} DESTINATION lib/systemd/system)
install(DIRECTORY etc/systemd/ DESTINATION lib/systemd/system FILES_MATCHING PATTERN *.conf)
# The drop-ins of libvirtd's sockets also apply to each modular daemon that a VM can depend on.
foreach(daemon libvirtd virtproxyd virtqemud virtnetworkd virtnodedevd virtnwfilterd virtsecretd
               virtstoraged)
  foreach(socket ${daemon} ${daemon}-ro)
    install(FILES etc/systemd/libvirtd.socket.d/clusterd.conf
      DESTINATION lib/systemd/system/${socket}.socket.d)
  endforeach()
endforeach()
install(FILES etc/systemd/libvirtd-tls.socket.d/clusterd.conf
  DESTINATION lib/systemd/system/virtproxyd-tls.socket.d)
install(FILES etc/sysusers.d/clusterd.conf DESTINATION lib/sysusers.d)
install(FILES etc/tmpfiles.d/clusterd.conf DESTINATION lib/tmpfiles.d)
# modprobe uses the first `install` rule in the order of the file names. The user's must win.
install(FILES etc/modprobe.d/clusterd-nfs.conf DESTINATION lib/modprobe.d
  RENAME zz-clusterd-nfs.conf)
install(FILES etc/udev/57-clusterd.rules DESTINATION lib/udev/rules.d)
install(FILES etc/drbd.d/clusterd.res DESTINATION /etc/drbd.d)
# `cluster setup` edits /etc/clusterd/clusterd.yaml, so an upgrade must not offer to replace it.
install(FILES etc/clusterd/clusterd.yaml DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples)
install(DIRECTORY etc/corosync etc/prometheus etc/grafana etc/notify etc/automation
  etc/examples/
  DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples USE_SOURCE_PERMISSIONS
  PATTERN generate.py EXCLUDE PATTERN backup-server EXCLUDE)
install(PROGRAMS etc/setup/setup-host etc/setup/libvirt-filter etc/setup/mirror-filter
  etc/setup/nfs-owner etc/setup/guest-disks
  etc/examples/migration-certificates DESTINATION share/clusterd)
install(PROGRAMS fencing/contract/fence-contract DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples)
install(CODE "
  execute_process(COMMAND \"${packaging}/install-docs\"
    \"\$ENV{DESTDIR}/usr/${CMAKE_INSTALL_DOCDIR}\" COMMAND_ERROR_IS_FATAL ANY)")

# --- Backups --------------------------------------------------------------------------------------

install(TARGETS nbdkit-clusterd-plugin LIBRARY DESTINATION lib/clusterd COMPONENT clusterd-backup)
install(DIRECTORY etc/examples/backup-server
  DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/clusterd-backup/examples COMPONENT clusterd-backup)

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

# --- The fence agent, for clusters inside guests --------------------------------------------------

install(PROGRAMS fencing/guest/fence_clusterd DESTINATION ${CMAKE_INSTALL_SBINDIR}
  COMPONENT fence-agents-clusterd)

# --- Manual pages, from docs/reference/man/NAME.SECTION.md and each program's --help --------------

find_program(LOWDOWN lowdown REQUIRED)
file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/docs/reference/man/*.md)
foreach(source ${sources})
  get_filename_component(manual ${source} NAME_WLE)
  string(REGEX MATCH "^(.*)\\.([0-9])$" whole ${manual})
  set(program ${CMAKE_MATCH_1})
  set(section ${CMAKE_MATCH_2})
  package_of(${program} component)
  set(built "")
  if(TARGET ${program})
    set(built ${program})
  endif()
  set(page ${documents}/${manual}.gz)
  add_custom_command(OUTPUT ${page}
    COMMAND ${packaging}/manual ${source} ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${page}
    DEPENDS ${packaging}/manual ${source} ${built} VERBATIM)
  install(FILES ${page} DESTINATION ${CMAKE_INSTALL_MANDIR}/man${section} COMPONENT ${component})
  list(APPEND pages ${page})
endforeach()

# --- Runbooks as HTML, which the alerts link to ---------------------------------------------------

file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/docs/runbooks/*.md)
file(MAKE_DIRECTORY ${documents}/runbooks)
# Links between runbooks lead to the HTML pages. Other links lead to the installed Markdown files.
set(rewrite_links [[s/href="([A-Za-z-]+)\.md/href="\1.html/g]])
foreach(source ${sources})
  get_filename_component(runbook ${source} NAME_WLE)
  set(page ${documents}/runbooks/${runbook}.html)
  file(STRINGS ${source} heading LIMIT_COUNT 1)
  string(REPLACE "# " "title=" title "${heading}")
  add_custom_command(OUTPUT ${page}
    COMMAND ${LOWDOWN} -s -thtml -M ${title} -o ${page} ${source}
    COMMAND sed -E -i ${rewrite_links} ${page}
    DEPENDS ${source} VERBATIM)
  install(FILES ${page} DESTINATION ${CMAKE_INSTALL_DOCDIR}/runbooks)
  list(APPEND pages ${page})
endforeach()
add_custom_target(manuals ALL DEPENDS ${pages})
