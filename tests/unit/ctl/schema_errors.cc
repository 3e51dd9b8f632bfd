// Validates domains against the schema of the installed libvirt, and finds their NAT interfaces.

#include "clusterd/ctl/config/config_check.h"
#include "clusterd/ctl/config/domain_schema.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/config_check.h"
#include "tests/support/catch.h"
#include "tests/support/domain_text.h"

namespace schema_errors_test {

using namespace clusterd;
using namespace clusterd::config;
using namespace clusterd::test;

namespace {

LoadedDeclarations loaded_from(const std::vector<std::string>& domains) {
  LoadedDeclarations loaded;
  for (const std::string& xml : domains) {
    loaded.declarations.domain_xml[digest_of(xml)] = xml;
    loaded.domain_files[digest_of(xml)] = "a.xml";
  }
  return loaded;
}

ConfigErrors errors_of(const std::vector<std::string>& domains) {
  LoadedDeclarations loaded = loaded_from(domains);
  REQUIRE(ctl::check_domain_schema(loaded).empty());
  return loaded.errors;
}

void expect_error(const std::string& xml, int line, const std::string& culprit) {
  const ConfigErrors errors = errors_of({domain_text('b', file_disk("/b")), xml});
  INFO(xml);
  REQUIRE(errors.size() == 1);
  CHECK(errors[0].place.line == line);
  CHECK_THAT(errors[0].message, Catch::Contains(culprit));
}

}  // namespace

TEST_CASE("schema: valid domains have no errors") {
  CHECK(errors_of(
            {domain_text('a', file_disk("/a")),
             domain_text('b', "", "<memory>1</memory><metadata><x:y xmlns:x='urn:x'/></metadata>")})
            .empty());
}

TEST_CASE("schema: an error names the attribute or element that causes it, and its line") {
  expect_error(domain_text('a',
                           "<disk type='file'><source file='/a'/>\n"
                           "<target dev='vda' bus='virito'/></disk>"),
               6, "bus='virito'");
  expect_error(domain_text('a', file_disk("/a", "\n\n<sharable/>")), 7, "<sharable>");
  expect_error(domain_text('a', "\n<interface type='brigde'/>"), 6, "brigde");
  expect_error(domain_text('a', "<dsk/>"), 5, "<dsk>");
  expect_error(domain_text('a', "", "<memory>1</memory><on_crash>boom</on_crash>"), 3, "on_crash");
  expect_error(domain_text('a', "", "<memory>1</memory><vcpu>1</vcpu><vcpu>1</vcpu>"), 3, "<vcpu>");
}

TEST_CASE("schema: each invalid device is reported, without its password") {
  const ConfigErrors errors =
      errors_of({domain_text('a', "<dsk/>\n<graphics type='vcn' passwd='zzz'/>")});
  REQUIRE(errors.size() == 2);
  CHECK_THAT(errors[1].message, !Catch::Contains("zzz"));
}

TEST_CASE("schema: entities and XML that only a lenient parser accepts are rejected") {
  expect_error("<!DOCTYPE d [<!ENTITY e SYSTEM '/etc/passwd'>]>" + domain_text('a', ""), 1, "");
  expect_error(domain_text('a', file_disk("/a&b")), 5, "");
}

TEST_CASE("schema: a change does not check the XML that the cluster has already") {
  const std::string old = domain_text('a', "<dsk/>");
  Configuration stored;
  stored.domain_xml.insert_or_assign(digest_of(old), old);
  LoadedDeclarations loaded = loaded_from({old, domain_text('b', "<sond/>")});
  CHECK(ctl::check_changed_domains(loaded, stored).empty());
  REQUIRE(loaded.errors.size() == 1);
  CHECK_THAT(loaded.errors[0].message, Catch::Contains("<sond>"));
}

TEST_CASE("schema: a missing schema gives a warning") {
  LoadedDeclarations loaded = loaded_from({domain_text('a', "<dsk/>")});
  const auto findings = ctl::check_domain_schema(loaded, "/nonexistent/domain.rng");
  REQUIRE(findings.size() == 1);
  CHECK(findings[0].notice == notice::config_schema_unavailable);
  CHECK(findings[0].severity == Severity::warning);
  CHECK(loaded.errors.empty());
}

}  // namespace schema_errors_test
