#include "clusterd/config/guest_files.h"

#include <fstream>

#include "clusterd/config/declarations_file.h"
#include "clusterd/config/write_declarations.h"
#include "clusterd/model/config/merge.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace guest_files_test {

using namespace clusterd;
using namespace clusterd::config;
using Texts = std::vector<std::string>;

namespace {

const std::string kUserData = "#cloud-config\nruncmd:\n  - \"echo 'ü'\"  \n\n";

struct Tree : test::TemporaryFolder {
  LoadedDeclarations loaded;

  void write(const std::string& name, const std::string& text) const {
    std::filesystem::create_directories(std::filesystem::path(path + "/" + name).parent_path());
    std::ofstream(path + "/" + name, std::ios::binary) << text;
  }
  void declare(const std::string& keys) const {
    write("vms/web.yaml",
          "vms:\n  web:\n    disks: {vda: {size: 1GiB}}\n    cloud_init: {" + keys + "}\n");
  }
  // Returns the file and the line of each error.
  Texts load(const Texts& names = {""}) {
    std::set<std::string> paths;
    for (const std::string& name : names) paths.insert(path + "/" + name);
    loaded = load_declarations(paths, {});
    Texts places;
    for (const ConfigError& error : loaded.errors) {
      places.push_back(std::filesystem::path(error.place.file).filename().string() + ":" +
                       std::to_string(error.place.line));
    }
    return places;
  }
  CloudInit seed() const { return *loaded.declarations.vms.at("web").hardware.cloud_init; }
};

}  // namespace

TEST_CASE_METHOD(Tree, "guest files: the content is declared, and an export has it") {
  declare("user_data_file: ../data/user.yaml, network_config_file: network.yml");
  write("data/user.yaml", kUserData);
  write("vms/network.yml", "\xEF\xBB\xBFversion: 2\r\n");
  REQUIRE(load() == Texts{});
  const CloudInit expected{.user_data = kUserData, .network_config = "version: 2\n"};
  CHECK(seed() == expected);
  CHECK(find_place(loaded.places, "vms.web.cloud_init.user_data") ==
        find_place(loaded.places, "vms.web.cloud_init.user_data_file"));
  write("export", write_declarations(merge({}, loaded.declarations)).at("cluster.yaml"));
  REQUIRE(load({"export"}) == Texts{});
  CHECK(seed() == expected);
}

TEST_CASE_METHOD(Tree, "guest files: an unusable file is an error") {
  write("vms/empty", "");
  write("vms/latin1", "#cloud-config\n\xfc");
  write("vms/large", std::string(limits::kText + 1, '#'));
  for (const auto& [keys, place] :
       std::map<std::string, std::string>{{"user_data_file: missing", "web.yaml:4"},
                                          {"user_data_file: empty", "web.yaml:4"},
                                          {"user_data_file: latin1", "latin1:2"},
                                          {"network_config_file: large", "large:1"},
                                          {"user_data_file: ../vms", "vms:1"},
                                          {"user_data_file: large, user_data: a", "web.yaml:4"}}) {
    declare(keys);
    CHECK(load() == Texts{place});
  }
}

TEST_CASE_METHOD(Tree, "guest files: a file that a VM names is not read as declarations") {
  declare("user_data_file: a.yaml");
  write("vms/a.yaml", "users: [without-header]");
  CHECK(load() == Texts{});
  CHECK(load({"vms/a.yaml", "vms/web.yaml"}) == Texts{});
}

TEST_CASE_METHOD(Tree, "guest files: other data for cloud-init is skipped only in a directory") {
  declare("");
  write("vms/a.yaml", GENERATE("#cloud-config\nusers: []", "# Office\nnetwork: {version: 2}"));
  CHECK(load() == Texts{});
  CHECK(load({"vms/a.yaml"}) == Texts{"a.yaml:2"});
}

TEST_CASE_METHOD(Tree, "guest files: declarations are never skipped") {
  declare(GENERATE("", "user_data_file: a.yaml"));
  write("vms/a.yaml", "#cloud-config is below\nprofiles: {small: {}}");
  REQUIRE(load() == Texts{});
  CHECK(loaded.declarations.profiles.contains("small"));
  write("vms/b.yaml", "vm: {mistyped: {}}");
  CHECK(load() == Texts{"b.yaml:1"});
}

}  // namespace guest_files_test
