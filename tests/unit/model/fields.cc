// A member that fields() does not list would be lost on the wire, on disk and in checkpoints.

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <regex>
#include <set>
#include <string>
#include <type_traits>
#include <typeinfo>
#include <utility>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/serialize.h"
#include "clusterd/engine/components.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/effect.h"
#include "tests/support/catch.h"
#include "tests/support/source_file.h"

namespace fields_test {

using namespace clusterd;

namespace {

// Converts to any type. The number of these that an aggregate's initializer takes is its number of
// members. Source of the idea: A. Polukhin, Boost.PFR.
struct Anything {
  template <class T>
  operator T() const {
    std::abort();
  }
};

template <class T, std::size_t... I>
constexpr bool takes(std::index_sequence<I...>) {
  return requires {
    T{(static_cast<void>(I), Anything{})...};
  };
}

template <class T, std::size_t N = 0>
constexpr std::size_t members() {
  if constexpr (takes<T>(std::make_index_sequence<N + 1>{})) {
    return members<T, N + 1>();
  } else {
    return N;
  }
}

// A base takes one initializer, however many members it has.
template <class T>
constexpr std::size_t kMoreInBase = 0;
template <>
constexpr std::size_t kMoreInBase<PlanMember> = members<PlanVm>() - 1;

// Visits each struct below a type once, and checks that it lists all its members.
class Walk {
 public:
  template <class T>
  void visit() {
    using namespace serialize_detail;
    if constexpr (std::is_integral_v<T> || std::is_enum_v<T> || is_strong_id<T>::value ||
                  std::is_same_v<T, Duration> || std::is_same_v<T, Instant> ||
                  std::is_same_v<T, ClusterTime> || std::is_same_v<T, Uuid> ||
                  serialize_detail::is_text<T> || std::is_same_v<T, std::monostate>) {
      // These have no fields().
    } else if constexpr (is_optional<T>::value || is_list<T>::value || is_set<T>::value) {
      visit<typename T::value_type>();
    } else if constexpr (is_map<T>::value) {
      visit<typename T::key_type>();
      visit<typename T::mapped_type>();
    } else if constexpr (is_pair<T>::value) {
      visit<typename T::first_type>();
      visit<typename T::second_type>();
    } else if constexpr (is_variant<T>::value) {
      alternatives(static_cast<T*>(nullptr));
    } else if (seen_.insert(typeid(T).name()).second) {
      visit_object(T{});
    }
  }
  [[nodiscard]] std::size_t count() const { return seen_.size(); }

 private:
  // Only the members of an aggregate can be counted. The other test cases cover the rest.
  template <class T>
  void visit_object(const T& value) {
    T::fields(value, [this](const auto&... listed) {
      INFO(typeid(T).name());
      if constexpr (std::is_aggregate_v<T> && !std::is_empty_v<T>) {
        CHECK(sizeof...(listed) == members<T>() + kMoreInBase<T>);
      }
      (this->visit_member(listed), ...);
    });
  }
  template <class T>
  void visit_member(const T& member) {
    if constexpr (std::is_default_constructible_v<T>) {
      visit<T>();
    } else {
      visit_object(member);
    }
  }
  template <class... Ts>
  void alternatives(std::variant<Ts...>*) {
    (visit<Ts>(), ...);
  }

  std::set<std::string> seen_;
};

struct Forgetful {
  int kept = 0;
  std::optional<OpId> forgotten;

  CLUSTERD_FIELDS(s.kept);
};
static_assert(members<Forgetful>() == 2);
static_assert(members<Components>() > 20);

// Returns the name that a line such as "  bool dirty_ = true;" declares, or an empty string.
// References to other components, and members that a comment excludes, are not returned.
std::string checkpointed_member(const std::string& line) {
  const std::string code = line.substr(0, line.find_first_of("={;/"));
  const std::size_t last = code.find_last_not_of(' ');
  if (last == std::string::npos || code[last] != '_' || code.find_first_not_of(' ') != 2) return {};
  if (code.find_first_of("&(") != std::string::npos) return {};
  if (line.find("not part of a checkpoint") != std::string::npos) return {};
  const std::size_t first = code.rfind(' ', last) + 1;
  return code.substr(first, last + 1 - first);
}

// Returns the name that a line such as "  std::set<int> ids{};  // comment" declares in a struct,
// or an empty string. A Memo holds only what can be computed again, so it is not returned.
std::string listed_member(const std::string& line) {
  static const std::regex declaration(R"(  [A-Za-z][\w:<>, ]* (\w+)( = [^;]*|\{\})?;( +//.*)?)");
  std::smatch found;
  if (line.starts_with("  Memo<") || !std::regex_match(line, found, declaration)) return {};
  return found[1];
}

}  // namespace

TEST_CASE("fields: every struct that is sent, stored or recorded lists all its members") {
  Walk walk;
  walk.visit<Event>();
  walk.visit<Effect>();
  walk.visit<ClusterState>();
  walk.visit<NodeIdentity>();
  walk.visit<DedupKey>();
  walk.visit<Components>();
  walk.visit<StatusReport>();
  walk.visit<TaskListReport>();
  walk.visit<StorageReport>();
  walk.visit<SnapshotListReport>();
  CHECK(walk.count() > 100);
}

// These structs are not aggregates, so their members cannot be counted either.
TEST_CASE("fields: every large struct lists all its members") {
  std::size_t checked = 0;
  const std::filesystem::path model = test::source_file("clusterd/model");
  for (const auto& file : std::filesystem::recursive_directory_iterator(model)) {
    std::ifstream header(file.path());
    std::string declaration;  // the current struct, up to this line
    std::vector<std::string> names;
    for (std::string line; file.path().extension() == ".h" && std::getline(header, line);) {
      if (line.starts_with("struct ")) {
        declaration.clear();
        names.clear();
      }
      declaration += line;
      if (const std::string name = listed_member(line); !name.empty()) names.push_back(name);
      if (!line.starts_with("  CLUSTERD_LARGE_STRUCT(")) continue;
      for (const std::string& name : names) {
        INFO(line << ": " << name);
        CHECK(std::regex_search(declaration, std::regex("\\bs\\." + name + "[,)]")));
        ++checked;
      }
    }
  }
  CHECK(checked > 100);
}

// Private members cannot be counted in C++20, so this test reads the headers.
TEST_CASE("fields: every engine class with a checkpoint lists all its private members") {
  std::size_t checked = 0;
  const std::filesystem::path engine = test::source_file("clusterd/engine");
  for (const auto& file : std::filesystem::recursive_directory_iterator(engine)) {
    if (file.path().extension() != ".h") continue;
    std::ifstream header(file.path());
    std::string declaration;  // the current class, up to this line
    for (std::string line; std::getline(header, line);) {
      if (line.starts_with("class ")) declaration.clear();
      declaration += line;
      const std::string member = checkpointed_member(line);
      if (member.empty() || declaration.find("CLUSTERD_FIELDS(") == std::string::npos) continue;
      INFO(file.path().filename() << ": " << member);
      const auto lists = [&](char next) {
        return declaration.find("s." + member + next) != std::string::npos;
      };
      CHECK((lists(',') || lists(')')));
      ++checked;
    }
  }
  CHECK(checked > 60);
}

}  // namespace fields_test
