// Helpers that build the metric families of prometheus-cpp.
#pragma once

#include <prometheus/metric_family.h>

#include <initializer_list>
#include <string>
#include <string_view>
#include <utility>

namespace clusterd::metrics {

using LabelList = std::initializer_list<std::pair<const char*, std::string_view>>;

[[nodiscard]] prometheus::MetricFamily family(const char* name, const char* help,
                                              prometheus::MetricType type);
// Adds a series with these labels, and returns it so that the caller can set its value.
prometheus::ClientMetric& add_series(prometheus::MetricFamily& family, LabelList labels);
void add_gauge(prometheus::MetricFamily& family, LabelList labels, double value);
[[nodiscard]] prometheus::MetricFamily single_gauge(const char* name, const char* help,
                                                    double value);

// Returns at most 256 bytes of the text, with '?' for invalid UTF-8 and ASCII control characters.
// Prometheus rejects the whole scrape if one label is not UTF-8.
[[nodiscard]] std::string label_value(std::string_view text);

}  // namespace clusterd::metrics
