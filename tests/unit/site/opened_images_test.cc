#include <chrono>
#include <filesystem>
#include <fstream>
#include <string>

#include "clusterd/site/journal/opened_images.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace opened_images_test {

using clusterd::Error;
using clusterd::Result;
using clusterd::site::OpenedImages;

TEST_CASE("opened images: only an unchanged file that needs no other one is not opened again") {
  const clusterd::test::TemporaryFolder folder;
  clusterd::block::DiskImage image{"vda", "raw", folder.path + "/disk", {{"driver", "raw"}}};
  std::ofstream(image.path) << "data";
  auto now = std::chrono::system_clock::now() + std::chrono::minutes(1);
  OpenedImages images;
  Result<bool> result = true;
  const auto is_opened = [&] {
    bool opened = false;
    const auto checked = images.check(image, now, [&] {
      opened = true;
      return result;
    });
    CHECK(checked.ok() == (!opened || result.ok()));
    return opened;
  };
  REQUIRE(is_opened());
  REQUIRE_FALSE(is_opened());

  SECTION("after a write, until it has been opened") {
    std::ofstream(image.path, std::ios::app) << "more";
    result = Error{"corrupt"};
    CHECK(is_opened());
  }
  SECTION("when it is missing") {
    std::filesystem::remove(image.path);
    CHECK(is_opened());
  }
  SECTION("with a secret") {
    image.secrets["key"] = "c2VjcmV0";
    CHECK(is_opened());
  }
  SECTION("with a backing file, once its result has expired") {
    now += OpenedImages::kLifetime;
    result = false;
    CHECK(is_opened());
  }
  SECTION("just after a write") {
    now = std::chrono::system_clock::now();
    std::ofstream(image.path, std::ios::app) << "more";
    CHECK(is_opened());
  }
  CHECK(is_opened());
}

}  // namespace opened_images_test
