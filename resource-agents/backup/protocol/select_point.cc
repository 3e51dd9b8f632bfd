#include <fmt/core.h>

#include <algorithm>

#include "clusterd/base/text.h"
#include "resource-agents/backup/protocol/protocol.h"

namespace clusterd::mover {

Outcome<Point> select_point(const std::vector<Point>& points, std::string_view vm,
                            std::string_view selector) {
  const auto newest = [&](const auto& matches) {
    return std::find_if(points.rbegin(), points.rend(), matches);
  };
  const auto is_of_vm = [&](const Point& point) { return point.vm == vm || point.vm_name == vm; };
  const auto latest = newest(is_of_vm);
  if (latest == points.rend()) {
    return Failure{FailureCode::point_missing,
                   sanitize_line(fmt::format("the repository has no restore point of VM {}", vm))};
  }
  if (selector.empty()) return *latest;
  auto found = newest([&](const Point& point) { return is_of_vm(point) && point.id == selector; });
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
