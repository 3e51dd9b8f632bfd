#include "tests/support/source_file.h"

namespace clusterd::test {

std::string source_file(const std::string& path) {
  return CLUSTERD_SOURCE_DIR "/" + path;
}

}  // namespace clusterd::test
