// Builds the XML of domains and disks for tests.
#pragma once

#include <string>

namespace clusterd::test {

// Returns a domain named by one hexadecimal digit. `devices` starts on line 5, and `elements` are
// further children of <domain>.
inline std::string domain_text(char name, const std::string& devices,
                               const std::string& elements = "<memory unit='GiB'>2</memory>",
                               const std::string& os = "") {
  return std::string("<domain type='kvm'><name>") + name + "</name>\n" +
         "<uuid>00000000-0000-4000-8000-00000000000" + name + "</uuid>\n" + elements +
         "\n<os><type>hvm</type>" + os + "</os><devices>\n" + devices + "\n</devices></domain>\n";
}

inline std::string disk_text(const std::string& type, const std::string& content,
                             const std::string& target = "vda") {
  return "<disk type='" + type + "'>" + content + "<target dev='" + target + "'/></disk>";
}

inline std::string file_disk(const std::string& path, const std::string& more = "") {
  return disk_text("file", "<source file='" + path + "'/>" + more);
}

}  // namespace clusterd::test
