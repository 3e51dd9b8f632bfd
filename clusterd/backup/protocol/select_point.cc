#include <fmt/core.h>

#include <algorithm>

#include "clusterd/backup/protocol/protocol.h"
#include "clusterd/base/text.h"
#include "clusterd/base/uuid.h"

namespace clusterd::mover {

Outcome<Point> select_point(const std::vector<Point>& points, std::string_view vm,
                            std::string_view selector) {
  const auto newest = [&](const auto& matches) {
    return std::find_if(points.rbegin(), points.rend(), matches);
  };
  // Any node can add a point, and could give it the UUID of another VM as its name.
  const bool is_uuid = Uuid::parse(vm).has_value();
  const auto is_of_vm = [&](const Point& point) {
    return (is_uuid ? point.vm : point.vm_name) == vm;
  };
  const auto latest = newest(is_of_vm);
  if (latest == points.rend()) {
    return Failure{FailureCode::point_missing,
                   sanitize_line(fmt::format("the repository has no restore point of VM {}", vm))};
  }
  if (selector.empty()) return *latest;
  const auto has_id = [&](const Point& point) { return is_of_vm(point) && point.id == selector; };
  if (std::ranges::count_if(points, has_id) > 1) {
    return Failure{
        FailureCode::repository_damaged,
        sanitize_line(fmt::format("restore point {} exists for several VMs called {}, so "
                                  "one is forged; select the VM by its UUID",
                                  selector, vm))};
  }
  auto found = newest(has_id);
  if (found == points.rend()) {
    found = newest(
        [&](const Point& point) { return point.vm == latest->vm && point.name == selector; });
  }
  if (found != points.rend()) return *found;
  return Failure{
      FailureCode::point_missing,
      sanitize_line(fmt::format("VM {} has no restore point \"{}\"", latest->vm_name, selector))};
}

}  // namespace clusterd::mover
