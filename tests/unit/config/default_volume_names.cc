#include "clusterd/config/volume_names.h"
#include "clusterd/model/vm/identity_mark.h"
#include "tests/support/catch.h"

namespace default_volume_names_test {

using namespace clusterd;
using namespace clusterd::config;

TEST_CASE("volume names: the name of a volume gives back the UUID of its VM") {
  const std::string vm =
      GENERATE(std::string("web"), std::string("web-vda-00000000"), std::string(60, 'x'));
  const Uuid uuid =
      GENERATE_COPY(new_identity("prod", vm, "seed"), identity_from_names("prod", vm));
  for (const StoragePool& pool : {StoragePool{.directory = "/srv"}, StoragePool{}}) {
    const DefaultVolumeName name{stem_of(vm), "vdb", tag_of(uuid)};
    CHECK(identity_of(DefaultVolumeName::parse(name.in(pool)).value(), "prod", vm) == uuid);
  }
}

TEST_CASE("volume names: the UUIDs of stored volumes never change") {
  const auto uuid_of = [](const char* volume) {
    return identity_of(DefaultVolumeName::parse(volume).value(), "prod", "renamed");
  };
  CHECK(uuid_of("web1-vda-79de3c0b.qcow2") == identity_from_names("prod", "web1"));
  CHECK_FALSE(has_identity_mark(uuid_of("web1-vda-79de3c0b.qcow2")));
  CHECK(uuid_of("web1-seed-0123abcd").str() == "0123abcd-c105-8d04-8129-c55a06428ef1");
  CHECK(is_identity_by("prod", "web1", uuid_of("web1-vda-0123aa20")));
  CHECK_FALSE(is_identity_by("test", "web1", uuid_of("web1-vda-0123aa20")));
}

TEST_CASE("volume names: other files are no volumes with a default name") {
  for (const char* name : {"web.qcow2", "web-vda-79de3c0.qcow2", "web-vdq-79de3c0b",
                           "-vda-79de3c0b", "web-vda-79de3c0b.qcow2.partial", "web-vda-79DE3C0B"}) {
    CHECK_FALSE(DefaultVolumeName::parse(name));
  }
}

}  // namespace default_volume_names_test
