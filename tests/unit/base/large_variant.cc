#include "clusterd/base/large_variant.h"

#include <memory>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>

#include "clusterd/base/large_variant_members.h"
#include "tests/support/catch.h"

namespace large_variant_test {

using Shared = std::shared_ptr<int>;  // its count shows each copy that is made or destroyed
struct Types {
  using Variant = std::variant<int, std::string, Shared>;
};
using Value = clusterd::LargeVariant<Types>;

static_assert(std::variant_size_v<Value> == 3);
static_assert(std::is_nothrow_move_constructible_v<Value>);
static_assert(!std::is_constructible_v<Value, double>);

TEST_CASE("large variant: an lvalue is copied, and an rvalue is moved") {
  Shared shared = std::make_shared<int>(7);
  const Value copied = shared;
  CHECK(shared.use_count() == 2);
  const Value moved = std::move(shared);
  CHECK(std::get<Shared>(moved).use_count() == 2);
  CHECK(std::get<Shared>(moved) == std::get<Shared>(copied));
}

TEST_CASE("large variant: an assignment destroys the former alternative") {
  const Shared shared = std::make_shared<int>(7);
  Value value = shared;
  Value other = value;
  CHECK(shared.use_count() == 3);
  value = std::string("text");
  CHECK(shared.use_count() == 2);
  other = value;
  CHECK(shared.use_count() == 1);
  CHECK(std::get<std::string>(other) == "text");
  CHECK(Value().index() == 0);
}

TEST_CASE("large variant: a value can be assigned from itself and from its own content") {
  const std::string text(100, 'x');
  Value value = text;
  Value& same = value;
  value = same;
  value = std::move(same);
  value = std::get<std::string>(value);
  CHECK(std::get<std::string>(value) == text);
}

}  // namespace large_variant_test
