// The runbook and the next command for each problem that the page shows (notices/alarms.h).
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/notices/alarms.h"
#include "clusterd/web/view.h"

namespace clusterd::web {

// Returns the variables of assets/advice.html, or null if `code` has no advice. An argument that
// `arguments` lacks, or that is not a plain name, becomes a placeholder such as VM. A command is
// therefore safe to paste into a shell.
[[nodiscard]] Json advice_view(std::string_view code,
                               const std::map<std::string, std::string>& arguments = {});

inline constexpr std::size_t kMaxExpandedGroups = 3;

// Returns the variable `alarms` of assets/alarms.html, or null if there is no group.
[[nodiscard]] Json alarms_view(std::span<const AlarmGroup> groups);

// Returns the variables of assets/alarms.html for the confirmation of an acknowledgement: `alarms`
// has the group without its advice. `fingerprint` is null if the group cannot be acknowledged.
[[nodiscard]] Json warning_view(const AlarmGroup& group);

// A VM or a node that has a page.
struct AlarmSubject {
  enum class Kind : std::uint8_t { vm, node };
  Kind kind = Kind::vm;
  std::string name;
};

// The alarms about one subject, each after its cause.
class AlarmsAbout {
 public:
  AlarmsAbout(const StatusReport& status, AlarmSubject subject);

  // Returns the variable `alarms` of assets/alarms.html, or null if there is no alarm.
  [[nodiscard]] Json view() const;
  // Returns the views of the `reasons` that none of the alarms quotes.
  [[nodiscard]] Json unquoted(std::span<const Notice> reasons) const;

 private:
  struct Excerpt {
    AlarmGroup group;
    std::vector<std::size_t> shown;  // indexes of its alarms; never empty
  };
  AlarmSubject subject_;
  std::vector<Excerpt> excerpts_;
};

// Returns the variable `acknowledged` of assets/alarms.html, or null if there is none. With a
// `subject`, it has only the acknowledgements of active warnings about that.
[[nodiscard]] Json acknowledged_view(const StatusReport& status,
                                     const AlarmSubject* subject = nullptr);

// Returns whether `notice` is `wanted`, or has it among its nested arguments.
[[nodiscard]] bool contains_notice(const Notice& notice, const Notice& wanted);

// Returns the HTML of a page of docs/runbooks, or an empty string if there is none. `name` is the
// page's file name without ".md", or an alert such as ClusterdNodeLost: the browser then shows the
// alert's section of its page. Links to other documents become text, because only the runbooks are
// embedded in the program.
[[nodiscard]] std::string runbook_html(const std::string& name);

}  // namespace clusterd::web
