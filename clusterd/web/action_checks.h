// Asks the daemon which actions it would accept from the reader of one page. A ReportReader
// executes no command (runtime/command_check.h).
#pragma once

#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/ports/report_reader.h"
#include "clusterd/web/actions.h"

namespace clusterd::web {

class ActionChecks {
 public:
  // For admission control in all forecasts of a page, which is requested every few seconds. The
  // decision that exceeds it is still completed.
  static constexpr Duration kAdmissionBudget{300};

  struct Result {
    std::string needs{};              // the least role; empty if the action would be rejected
    std::optional<Notice> refusal{};  // why the state prevents it, if the reader may know that
    CommandForecast details{};        // only from forecast()

    [[nodiscard]] bool is_possible() const { return !needs.empty(); }
  };

  // An action with the keys of its body. The user is assumed to confirm the subject, unless `body`
  // has another `confirm`.
  struct Order {
    ActionTarget target;
    Parameters body{};
  };

  explicit ActionChecks(ReportReader& reader) : reader_(reader) {}

  // Checks an Order without admission control, which is cheap enough for a button.
  [[nodiscard]] const Result& check(const ActionTarget& target, Parameters body = {});

  // Returns the decision about each order if they were sent in this sequence.
  [[nodiscard]] std::vector<Result> forecast(const std::vector<Order>& orders);
  [[nodiscard]] Result forecast(const ActionTarget& target, Parameters body);

 private:
  ReportReader& reader_;
  Duration budget_ = kAdmissionBudget;
  std::map<std::pair<std::string, Parameters>, Result> results_;  // by path and body
};

}  // namespace clusterd::web
