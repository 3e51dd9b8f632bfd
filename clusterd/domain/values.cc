#include "clusterd/domain/values.h"

#include <algorithm>
#include <charconv>
#include <map>

#include "clusterd/base/text.h"
#include "clusterd/model/limits.h"

namespace clusterd::domain {

std::string attribute_of(const pugi::xml_node& element, const char* name) {
  return sanitize_text(element.attribute(name).value(), limits::kDetail);
}

std::string text_of(const pugi::xml_node& element) {
  return sanitize_text(trimmed(element.text().get()), limits::kDetail);
}

pugi::xml_node emulated_tpm(const pugi::xml_node& root) {
  return root.select_node("devices/tpm/backend[@type='emulator']").node();
}

std::optional<std::uint64_t> parse_whole(std::string_view text, bool prefixes) {
  const std::string bare = trimmed(text);
  std::string_view digits = bare;
  if (digits.starts_with('+')) digits.remove_prefix(1);
  int base = prefixes && digits.starts_with('0') ? 8 : 10;
  if (prefixes && (digits.starts_with("0x") || digits.starts_with("0X"))) {
    base = 16;
    digits.remove_prefix(2);
  }
  std::uint64_t value = 0;
  const char* last = digits.data() + digits.size();
  const auto [end, problem] = std::from_chars(digits.data(), last, value, base);
  if (problem != std::errc() || end != last) return std::nullopt;
  return value;
}

std::optional<std::uint64_t> unit_bytes(std::string_view unit) {
  const std::string name = lower_ascii(unit);
  if (name.empty()) return 1024;
  if (name == "b" || name == "byte" || name == "bytes") return 1;
  const std::size_t power = std::string_view("kmgtpe").find(name.front());
  const std::string suffix = name.substr(1);
  if (power == std::string_view::npos) return std::nullopt;
  if (!suffix.empty() && suffix != "ib" && suffix != "b") return std::nullopt;
  std::uint64_t bytes = 1;
  for (std::size_t i = 0; i <= power; ++i) bytes *= suffix == "b" ? 1000U : 1024U;
  return bytes;
}

std::optional<std::vector<bool>> parse_number_mask(std::string_view list) {
  constexpr std::uint64_t kMaxNumber = 16383;  // VIR_DOMAIN_CPUMASK_LEN - 1
  std::vector<bool> mask;
  while (!list.empty()) {
    const std::string item = trimmed(list.substr(0, list.find(',')));
    list.remove_prefix(std::min(list.find(','), list.size() - 1) + 1);
    const bool excludes = item.starts_with('^');
    const std::string range = item.substr(excludes ? 1 : 0);
    const std::size_t dash = range.find('-');
    const auto first = parse_whole(trimmed(range.substr(0, dash)));
    const auto last = dash == range.npos ? first : parse_whole(trimmed(range.substr(dash + 1)));
    if (!first || !last || *last > kMaxNumber) return std::nullopt;
    if (*first > *last) continue;
    if (mask.size() <= *last) mask.resize(*last + 1);
    std::fill(mask.begin() + static_cast<std::ptrdiff_t>(*first),
              mask.begin() + static_cast<std::ptrdiff_t>(*last + 1), !excludes);
  }
  return mask;
}

std::optional<std::set<std::uint64_t>> parse_number_set(std::string_view list) {
  const auto mask = parse_number_mask(list);
  if (!mask) return std::nullopt;
  std::set<std::uint64_t> numbers;
  for (std::uint64_t number = 0; number < mask->size(); ++number) {
    if ((*mask)[number]) numbers.insert(numbers.end(), number);
  }
  return numbers;
}

std::vector<std::string> default_ports(const std::string& protocol) {
  static const std::map<std::string, std::vector<std::string>> kPorts{
      {"ftp", {"21"}},        {"ftps", {"990"}},  {"gluster", {"24007"}},
      {"http", {"80"}},       {"https", {"443"}}, {"iscsi", {"3260"}},
      {"nbd", {"10809"}},     {"nfs", {"2049"}},  {"rbd", {"3300", "6789"}},
      {"sheepdog", {"7000"}}, {"ssh", {"22"}},    {"vxhs", {"9999"}}};
  const auto found = kPorts.find(protocol);
  return found == kPorts.end() ? std::vector<std::string>{} : found->second;
}

void put_attribute(pugi::xml_node element, const char* name, const std::string& value) {
  if (!element.attribute(name)) element.append_attribute(name);
  element.attribute(name).set_value(value.c_str());
}

}  // namespace clusterd::domain
