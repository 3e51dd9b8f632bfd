#include "clusterd/adapters/metrics/families.h"

#include <algorithm>

#include "clusterd/base/text.h"

namespace clusterd::metrics {

std::string label_value(std::string_view text) {
  constexpr std::size_t kMaxLabel = 256;
  std::string value = sanitize_text(text, kMaxLabel);
  std::ranges::replace_if(value, [](char c) { return c == '\t' || c == '\n' || c == '\r'; }, '?');
  return value;
}

prometheus::MetricFamily family(const char* name, const char* help, prometheus::MetricType type) {
  prometheus::MetricFamily family;
  family.name = name;
  family.help = help;
  family.type = type;
  return family;
}

prometheus::ClientMetric& add_series(prometheus::MetricFamily& family, LabelList labels) {
  prometheus::ClientMetric& metric = family.metric.emplace_back();
  metric.label.reserve(labels.size());
  for (const auto& [name, value] : labels) metric.label.push_back({name, label_value(value)});
  return metric;
}

void add_gauge(prometheus::MetricFamily& family, LabelList labels, double value) {
  add_series(family, labels).gauge.value = value;
}

prometheus::MetricFamily single_gauge(const char* name, const char* help, double value) {
  prometheus::MetricFamily result = family(name, help, prometheus::MetricType::Gauge);
  add_gauge(result, {}, value);
  return result;
}

}  // namespace clusterd::metrics
