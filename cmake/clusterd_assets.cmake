# clusterd_assets(TARGET folder)
#
# Embeds the text files of `folder` in TARGET. The function asset() in clusterd/web/assets.h returns
# their content.
function(clusterd_assets target folder)
  file(GLOB files CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/${folder}/*)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${files})
  set(entries "")
  foreach(file ${files})
    get_filename_component(name ${file} NAME)
    file(READ ${file} text)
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
endfunction()
