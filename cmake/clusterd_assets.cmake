# clusterd_assets(TARGET folder runbooks)
#
# Embeds the text files of `folder` in TARGET, and each file NAME.md of the folder `runbooks` as
# runbook-NAME.html. The function asset() in clusterd/web/assets.h returns their content.
function(clusterd_assets target folder runbooks)
  find_program(LOWDOWN lowdown REQUIRED)
  file(GLOB files CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/${folder}/*
    ${CMAKE_SOURCE_DIR}/${runbooks}/*.md)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${files})
  set(entries "")
  foreach(file ${files})
    get_filename_component(name ${file} NAME)
    if(name MATCHES "^(.+)[.]md$")
      set(name "runbook-${CMAKE_MATCH_1}.html")
      execute_process(COMMAND ${LOWDOWN} -thtml ${file} OUTPUT_VARIABLE text
        COMMAND_ERROR_IS_FATAL ANY)
    else()
      file(READ ${file} text)
    endif()
    string(APPEND entries "    {\"${name}\", R\"~~~~(${text})~~~~\"},\n")
  endforeach()
  set(source ${CMAKE_BINARY_DIR}/generated/${target}_assets.cc)
  file(CONFIGURE OUTPUT ${source} @ONLY CONTENT [[
#include <map>

#include "clusterd/web/assets.h"

namespace clusterd::web {

std::string_view asset(std::string_view name) {
  static const std::map<std::string_view, std::string_view> kAssets = {
@entries@  };
  const auto found = kAssets.find(name);
  return found == kAssets.end() ? std::string_view{} : found->second;
}

}  // namespace clusterd::web
]])
  target_sources(${target} PRIVATE ${source})
  # A changed asset then recompiles only this small file.
  set_source_files_properties(${source} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
endfunction()
