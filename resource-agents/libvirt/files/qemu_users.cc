#include "resource-agents/libvirt/files/qemu_users.h"

#include <pwd.h>

#include <array>
#include <charconv>
#include <pugixml.hpp>
#include <string_view>

namespace clusterd::libvirt {
namespace {

// A label is "USER:GROUP". As in libvirt, USER is a name, else a number; "+" forces a number.
std::optional<uid_t> user_of_label(std::string_view label) {
  std::string user(label.substr(0, label.find(':')));
  if (user.starts_with('+')) {
    user.erase(0, 1);
  } else if (!user.empty()) {
    passwd entry{};
    passwd* found = nullptr;
    std::array<char, 16384> buffer;
    const int failed = ::getpwnam_r(user.c_str(), &entry, buffer.data(), buffer.size(), &found);
    if (failed == 0 && found != nullptr) return entry.pw_uid;
  }
  uid_t number = 0;
  const auto [end, error] = std::from_chars(user.data(), user.data() + user.size(), number);
  if (error != std::errc{} || end != user.data() + user.size()) return std::nullopt;
  return number;
}

}  // namespace

std::optional<std::set<uid_t>> default_qemu_users(const std::string& capabilities) {
  pugi::xml_document document;
  if (!document.load_buffer(capabilities.data(), capabilities.size())) return std::nullopt;
  std::set<uid_t> users;
  for (const auto& model : document.child("capabilities").child("host").children("secmodel")) {
    if (std::string_view(model.child_value("model")) != "dac") continue;
    for (const auto& label : model.children("baselabel")) {
      const auto user = user_of_label(label.child_value());
      if (!user) return std::nullopt;
      users.insert(*user);
    }
  }
  if (users.empty()) return std::nullopt;
  return users;
}

std::optional<uid_t> qemu_user_of(const std::string& domain_xml) {
  pugi::xml_document document;
  if (!document.load_buffer(domain_xml.data(), domain_xml.size())) return std::nullopt;
  const auto label = document.child("domain").find_child_by_attribute("seclabel", "model", "dac");
  return user_of_label(label.child_value("label"));
}

}  // namespace clusterd::libvirt
