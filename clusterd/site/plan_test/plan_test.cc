#include "clusterd/site/plan_test/plan_test.h"

#include <algorithm>
#include <deque>
#include <thread>
#include <utility>

#include "resource-agents/libvirt/files/domain_xml.h"

namespace clusterd::site {
namespace {

constexpr Duration kPlanTestTick{100};

class PlanTest {
 public:
  using Report = std::function<void(SiteTestProgress)>;

  PlanTest(block::JobContext& context, const RunSiteTest& request, Report report)
      : context_(context), request_(request), report_(std::move(report)) {
    for (std::size_t i = 0; i < request.vms.size(); ++i) points_.emplace_back(context);
  }

  SiteTestResult run(const PinPoint& journal) {
    Status going = ok_status();
    try {
      going = prepare(journal);
      if (going) going = test_.run();
    } catch (const std::exception& error) {
      going = Error{error.what()};
    }
    std::vector<TestedVm> vms;
    for (const auto& copy : test_.copies()) vms.push_back(copy.result);
    SiteTestResult result = summarize(std::move(vms));
    if (!going && result.outcome == SiteTestOutcome::aborted) result.detail = going.error().message;
    if (going && request_.keep) keep(result);
    // The replica disks are released first, because a failover may be waiting for them.
    for (TestedPoint& point : points_) warn(point.release());
    for (auto& copy : test_.copies()) warn(test_.remove(copy));
    return result;
  }

 private:
  // All points are pinned first, so that they are as close to each other as in a failover.
  Status prepare(const PinPoint& journal) {
    const auto user = block::user_of_copies(context_);
    if (!user) return user.error();
    qemu_user_ = user.value();
    std::vector<std::string> addresses;
    for (const VmToTest& vm : request_.vms) addresses.push_back(vm.health.address);
    Status ready = network_.create(std::nullopt);
    if (ready) ready = network_.reserve(addresses);
    if (!ready) return ready;
    std::uint64_t memory = 0;
    for (std::size_t i = 0; i < points_.size(); ++i) {
      auto& copy = test_.copies()[i];
      const Status pinned = points_[i].pin(request_, copy.vm, journal);
      if (pinned) copy.result.point = points_[i].time();
      if (!pinned) test_.fail(copy, pinned.error().message);
      memory += libvirt::read_undeclared_domain(points_[i].xml(copy.vm)).size.memory;
    }
    return block::check_memory_for_copies(memory);
  }

  void keep(SiteTestResult& result) {
    result.network = network_.path();
    report_({static_cast<std::uint32_t>(points_.size()), result});
    Status going = test_.supervise();
    for (; going; going = test_.supervise()) std::this_thread::sleep_for(kPlanTestTick);
    if (!context_.cancelled()) warn(going);
  }

  void warn(const Status& status) {
    if (status) return;
    context_.log("At the end of the test of the plan " + request_.plan + ": " +
                 status.error().message);
  }

  block::JobContext& context_;
  const RunSiteTest& request_;
  const Report report_;
  const libvirt::Clock::time_point deadline_ = libvirt::Clock::now() + request_.timeout;
  uid_t qemu_user_ = 0;
  std::deque<TestedPoint> points_;
  block::TestNetwork network_{block::TestNetwork::Ports::connected};
  block::BootTest test_{
      context_,
      "site-test",
      request_.vms,
      network_,
      {.source = [this](std::size_t i) { return points_[i].serve(request_.vms[i], qemu_user_); },
       .time_left =
           [this] { return std::chrono::floor<Duration>(deadline_ - libvirt::Clock::now()); },
       .progress = [this](std::uint32_t done) { report_({done}); }}};
};

}  // namespace

SiteTestResult summarize(std::vector<TestedVm> vms) {
  using enum SiteTestOutcome;
  SiteTestResult result{passed};
  for (const SiteTestOutcome outcome : {failed, aborted, incomplete}) {
    // A copy that was never started is more likely a victim than the cause.
    const auto rank = [&](const TestedVm& one) {
      return std::pair(one.outcome != outcome, !one.started_after);
    };
    const auto vm = std::min_element(
        vms.begin(), vms.end(), [&](const auto& a, const auto& b) { return rank(a) < rank(b); });
    if (vm == vms.end() || vm->outcome != outcome) continue;
    result = {outcome, vm->detail.empty() ? "" : vm->name + ": " + vm->detail};
    break;
  }
  result.vms = std::move(vms);
  return result;
}

PlanTests::PlanTests(std::shared_ptr<block::JobRunner> runner,
                     std::function<void(ReplicationEvent)> post, PinPoint pin)
    : runner_(std::move(runner)), post_(std::move(post)), pin_(std::move(pin)) {}

void PlanTests::run(const RunSiteTest& request) {
  std::erase_if(cancelled_, [](const auto& test) { return test.second.expired(); });
  const auto cancelled = std::make_shared<std::atomic<bool>>(false);
  cancelled_[request.test] = cancelled;
  const auto report = [post = post_, test = request.test](SiteTestProgress progress) {
    post(SiteTestProgressed{test, std::move(progress)});
  };
  const Status started = runner_->start([runner = runner_.get(), pin = pin_, request, cancelled,
                                         report](libvirt::Session& session) {
    SiteTestResult result;
    const Status ran = runner->run_job(
        session, [&] { return cancelled->load(); },
        [&](block::JobContext& context) { result = PlanTest(context, request, report).run(pin); });
    if (!ran) result.detail = ran.error().message;
    report({static_cast<std::uint32_t>(request.vms.size()), result, true});
  });
  if (!started)
    report({0, SiteTestResult{SiteTestOutcome::aborted, started.error().message}, true});
}

void PlanTests::end(const EndSiteTest& request) {
  if (const auto cancelled = cancelled_[request.test].lock()) *cancelled = true;
}

}  // namespace clusterd::site
