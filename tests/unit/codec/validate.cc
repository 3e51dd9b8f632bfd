// Tests the limits on lengths, counts, ranges and texts.
#include "clusterd/codec/validate.h"

#include "clusterd/base/serialize.h"
#include "clusterd/notices/codec.h"
#include "clusterd/notices/config.h"
#include "tests/support/catch.h"
#include "tests/unit/codec/samples.h"

namespace validate_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

std::optional<Notice> problem(Body body) {
  return validate(sample_of(std::move(body)));
}

std::optional<Notice> problem_after(const std::function<void(Declarations&)>& edit) {
  ChangeConfiguration change;
  change.upsert = sample_declarations();
  edit(change.upsert);
  return problem(change);
}

std::optional<Notice> problem_in(Notice reason) {
  return problem(Demote{NodeId(1), Incarnation(1), std::move(reason)});
}

}  // namespace

TEST_CASE("validate: values within the limits are accepted") {
  for (const Message& message : sample_messages()) CHECK_FALSE(validate(message));
  ApplyConfiguration request;
  request.upsert = sample_declarations();
  CHECK_FALSE(validate(ControlRequest{request}));
  CHECK_FALSE(validate(ClusterBuilder().node("n1").vm("web", {.on = "n1"}).build()));
}

TEST_CASE("validate: texts are bounded, UTF-8, and without control characters") {
  const auto check = [](std::string detail) {
    return problem(VmOperationResult{.detail = std::move(detail)});
  };
  CHECK_FALSE(check("Gerät antwortet nicht\n\tzweite Zeile"));
  CHECK(check(std::string(limits::kDetail + 1, 'x')) == notice::invalid_text_length);
  CHECK(check("\xff\xfe") == notice::invalid_text_encoding);
  for (std::size_t size = 1; size <= 50; ++size) {
    for (std::size_t at = 0; at < size; ++at) {
      REQUIRE(check(std::string(size, 'x').replace(at, 1, "\x1b")) ==
              notice::invalid_text_character);
    }
  }
  CHECK(check(std::string("a\0b", 3)) == notice::invalid_text_character);
}

TEST_CASE("validate: a label may have a long domain, and a selector may accept an empty value") {
  const std::string key = std::string(253, 'd') + "/" + std::string(63, 'n');
  ApplyConfiguration request;
  request.upsert.nodes["n1"].labels[key] = "";
  LabelSelector& selector = request.upsert.profiles["p"].placement.emplace().node_selector;
  selector[key] = {""};
  CHECK_FALSE(validate(ControlRequest(request)));
  selector[std::string(256, 'n')] = {"a"};
  CHECK(validate(ControlRequest(request)) == notice::invalid_text_length);
}

TEST_CASE("validate: names must not be empty or too long") {
  CHECK(problem_after([](Declarations& d) { d.nodes[""]; }));
  CHECK(problem_after([](Declarations& d) { d.vms[std::string(256, 'n')]; }));
  CHECK(problem_after([](Declarations& d) { d.nodes["n1"].provides.insert(""); }));
  CHECK(problem_after([](Declarations& d) { d.fence_devices["bmc-n1"].agent = ""; }));
}

TEST_CASE("validate: durations and times must be in range") {
  CHECK(problem_after([](Declarations& d) { d.cluster->startup_wait = Duration(-1); }));
  CHECK(problem_after([](Declarations& d) { d.cluster->timers.hello_timeout = Duration::max(); }));
  Message message = sample_of(Tick{});
  message.stamp = ClusterTime{GENERATE(as<std::int64_t>{}, INT64_MAX, -1)};
  CHECK(validate(message) == notice::invalid_time);
}

TEST_CASE("validate: sizes whose sums could overflow are rejected") {
  CHECK(problem_after([](Declarations& d) { d.vms["web1"].domain.size.memory = UINT64_MAX; }));
  CHECK(problem_after([](Declarations& d) { d.vms["web1"].policy.memory = UINT64_MAX; }));
  CHECK(problem_after([](Declarations& d) { d.cluster->overcommit.vcpus = UINT32_MAX; }));
  CHECK(problem(InventoryDone{HostFacts{{UINT64_MAX, 4}}}) == notice::invalid_field_size);
}

TEST_CASE("validate: counts are bounded") {
  CHECK(problem_after([](Declarations& d) { d.nodes["n1"].fencing.assign(17, {"bmc-n1"}); }));
  CHECK(problem_after([](Declarations& d) { d.cluster->timers.fence_retries = UINT32_MAX; }));
  CHECK(problem_after([](Declarations& d) { d.fence_devices["bmc-n1"].retries = UINT32_MAX; }));
  CHECK(problem_after([](Declarations& d) {
          d.domain_xml[Digest(1)] = std::string(limits::kDomainXml + 1, ' ');
        }) == notice::invalid_text_length);
  CHECK(problem(InstallView{}) == notice::invalid_empty_field("members"));
}

TEST_CASE("validate: a client request has the same limits as a message") {
  ApplyConfiguration request;
  request.upsert = sample_declarations();
  request.upsert.vms["web1"].policy.shutdown_timeout = Duration(-5);
  CHECK(validate(ControlRequest{request}) == notice::config_invalid_value);
  CHECK(validate(ControlRequest{InitCluster{"\xc3("}}) == notice::invalid_text_encoding);
}

TEST_CASE("validate: the XML of a request must be intact, and may not expand without bounds") {
  ApplyConfiguration request;
  const auto store = [&](std::uint32_t size, Digest digest, const std::string& stored) {
    const std::string bytes = to_bytes(size) + to_bytes(digest) + to_bytes(stored);
    request.upsert.domain_xml.insert_or_assign(digest, from_bytes<CompressedText>(bytes).value());
  };
  SECTION("an empty text with the digest of another one") {
    store(0, digest_of(std::string_view("<domain/>")), "");
    CHECK(validate(ControlRequest{request}) == notice::invalid_text_encoding);
  }
  SECTION("a damaged frame") {
    store(1000, Digest(1), "no frame");
    CHECK(validate(ControlRequest{request}) == notice::invalid_text_encoding);
  }
  SECTION("many large texts") {
    const CompressedText large(std::string(limits::kDomainXml, ' '));
    for (std::uint64_t i = 0; i < 3000; ++i) request.upsert.domain_xml.emplace(Digest(i), large);
    CHECK(validate(ControlRequest{request}) == notice::invalid_text_length);
  }
}

TEST_CASE("validate: every notice that can result from valid input is accepted") {
  CHECK_FALSE(problem_in(Notice{}));
  CHECK_FALSE(problem_in(NoticeType<0>{{"from_version_2"}}()));
  CHECK_FALSE(problem_in(notice::external_message("")));
  CHECK_FALSE(
      problem_in(notice::external_message(std::vector<std::string>(limits::kElements, "vm"))));
  CHECK_FALSE(problem_in(notice::external_message(ClusterTime{} - limits::kLatest)));
  CHECK_FALSE(problem_in(notice::external_message(limits::kLatest + limits::kDuration)));
  CHECK_FALSE(problem_in(notice::external_message(Bytes{UINT64_MAX})));
}

TEST_CASE("validate: hostile notices are rejected") {
  for (const std::string& code : {std::string(), std::string("a b"), std::string(256, 'a')}) {
    CHECK(problem_in(NoticeType<0>{{code}}()) == notice::invalid_notice_code);
  }
  CHECK(problem_in(Notice{{{NoticePartKind::text, 0, "\x1b"}}}) == notice::invalid_notice_code);
  CHECK(problem_in(Notice{std::vector<NoticePart>(limits::kNoticeParts + 1)}) ==
        notice::invalid_field_size);
  CHECK(problem_in(notice::external_message("\x1b[31m")) == notice::invalid_text_character);
  CHECK(problem_in(notice::external_message(Duration::min())) == notice::invalid_duration);
  CHECK(problem_in(notice::external_message(ClusterTime{INT64_MAX})) == notice::invalid_time);
}

}  // namespace validate_test
