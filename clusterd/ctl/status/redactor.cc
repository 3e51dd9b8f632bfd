#include "clusterd/ctl/status/redactor.h"

#include <fmt/core.h>

#include <algorithm>
#include <memory>
#include <vector>

#include "clusterd/base/assert.h"
#include "clusterd/domain/xml_diff.h"
#include "clusterd/engine/components.h"
#include "clusterd/engine/vm/firmware/records.h"
#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/config/fence_option.h"
#include "clusterd/model/serialization.h"

namespace clusterd::ctl {
namespace {

// Returns whether T is a set or a map whose order the redaction of its keys can change.
template <class T>
constexpr bool has_redacted_keys() {
  using namespace serialize_detail;
  const auto may_change = []<class Key>(std::type_identity<Key>) {
    return std::is_same_v<Key, Digest> || !(std::is_scalar_v<Key> || is_strong_id<Key>::value);
  };
  if constexpr (is_packable<T>) {
    return false;
  } else if constexpr (is_set<T>::value) {
    return may_change(std::type_identity<typename T::value_type>());
  } else if constexpr (is_map<T>::value) {
    return may_change(std::type_identity<typename T::key_type>());
  }
  return false;
}

}  // namespace

// A SizedSink that receives each value before it is encoded, at any depth.
class Redactor::Sink : public SizedSink {
 public:
  // With `compares`, the sink omits stand-ins and digests, and the result cannot be decoded.
  explicit Sink(Redactor& redactor, bool compares = false)
      : redactor_(redactor), compares_(compares) {}

  // Makes the sink learn the digests of each state that it receives, before it encodes that state.
  void learn_states() { learns_states_ = true; }

  // The encoders of base/serialize.h find this overload for every member and element.
  template <class T>
  friend void write(Sink& sink, const T& value) {
    sink.add(value);
  }

 private:
  template <class T>
  void encode(const T& value) {
    clusterd::write<Sink, T>(*this, value);
  }

  template <class T>
  void add(const T& value) {
    if constexpr (std::is_same_v<T, Ciphertext>) {
      if (!compares_) encode(stand_in(value));
    } else if constexpr (serialize_detail::is_text<T>) {
      add_text(value);
    } else if constexpr (std::is_same_v<T, CompressedText>) {
      add_xml(value);
    } else if constexpr (std::is_same_v<T, Digest>) {
      add_digest(value);
    } else if constexpr (std::is_same_v<T, ClusterState>) {
      if (learns_states_) redactor_.learn_state(value, redactor_.host_);
      encode(value);
    } else if constexpr (has_redacted_keys<T>()) {
      add_sorted(value);
    } else if constexpr (requires(T& copy) { hide_members(copy); }) {
      T copy = value;
      hide_members(copy);
      add_members(copy);
    } else {
      if (redactor_.is_learning_) learn(value);
      add_members(value);
    }
  }

  // The decoder accepts keys only in ascending order.
  template <class T>
  void add_sorted(const T& container) {
    if (redactor_.is_learning_) learn(container);
    if (redactor_.is_learning_ || container.size() < 2) return encode(container);
    encode(static_cast<std::uint32_t>(container.size()));
    if (compares_) return add_unordered(container);
    if constexpr (serialize_detail::is_set<T>::value) {
      std::vector<typename T::value_type> keys;
      for (const auto& key : container) keys.push_back(redacted(key));
      std::sort(keys.begin(), keys.end());
      for (const auto& key : keys) write(static_cast<SizedSink&>(*this), key);
    } else {
      using Element = std::remove_cvref_t<decltype(container.begin()->second)>;
      std::multimap<typename T::key_type, const Element*> entries;
      for (const auto& [key, element] : container) entries.emplace(redacted(key), &element);
      for (const auto& [key, element] : entries) {
        write(static_cast<SizedSink&>(*this), key);
        add(*element);
      }
    }
  }
  template <class T>
  void add_unordered(const T& container) {
    std::multiset<std::string> entries;
    for (const auto& entry : container) {
      Sink sink(redactor_, true);
      if constexpr (serialize_detail::is_set<T>::value) {
        sink.add(entry);
      } else {
        sink.add(entry.first);
        sink.add(entry.second);
      }
      entries.insert(std::move(sink).take());
    }
    for (const std::string& entry : entries) encode(entry);
  }
  template <class Key>
  Key redacted(const Key& key) {
    Sink sink(redactor_);
    sink.add(key);
    auto decoded = from_bytes<Key>(std::move(sink).take(), Layout::sized);
    CLUSTERD_ASSERT(decoded.has_value());
    return *std::move(decoded);
  }

  // The configuration tables mark the values that `get config` hides.
  template <class T>
  void add_members(const T& value) {
    if constexpr (schema::Section<T>) {
      const std::size_t at = open();
      T::keys(value, [&](const auto&... rows) { (add_row(rows, value), ...); });
      close(at);
    } else {
      encode(value);
    }
  }
  template <class Row, class Section>
  void add_row(const Row& row, const Section&) {
    if constexpr (requires { row.format; }) {
      using Value = std::remove_cvref_t<decltype(row.value)>;
      if constexpr (requires(Value& copy) { hide(copy); }) {
        if (row.format.is_confidential) {
          Value copy = row.value;
          hide(copy);
          if constexpr (std::is_same_v<Section, OcfResource>) keep_mount_point(copy, row.value);
          return add(copy);
        }
      }
      CLUSTERD_ASSERT(!row.format.is_confidential);  // its type needs an overload of hide()
    }
    add(row.value);
  }
  // The engine compares it with the paths of disks.
  template <class Value>
  static void keep_mount_point(Value& copy, const Value& original) {
    if constexpr (serialize_detail::is_map<Value>::value) {
      if (original.contains("directory")) copy["directory"] = original.at("directory");
    }
  }

  // ---- The secrets that no table marks, and those that other texts must not quote ----

  void hide_members(Credential& credential) { hide_everywhere(credential.hash); }
  void hide_members(VolumeContent& content) {
    for (auto& [file, text] : content.seed) hide_everywhere(text);
  }
  void hide_members(FenceDevice& device) {
    for (auto& [name, value] : device.options) {
      if (is_confidential_option(name, value)) hide_everywhere(value);
    }
  }
  void hide_members(VmToTest& vm) { hide(vm.after_start); }
  void hide_members(Snapshot& snapshot) { snapshot.state.clear(); }  // see SnapshotArrived
  // The answers to an inquiry are encoded in the payload, with digests as their keys.
  void hide_members(ControlReply& reply) {
    const auto report = compares_ ? from_bytes<InquiryReport>(reply.payload) : std::nullopt;
    if (!report) return;
    Sink sink(redactor_, true);
    sink.add(*report);
    reply.payload = std::move(sink).take();
  }
  void hide_members(Need& need) {
    if (compares_) {
      need.details.erase(need_detail::kDigest);
      need.details.erase("inquiry");  // Respondent numbers the questions in the order of digests
    } else if (!redactor_.is_learning_) {
      redactor_.digests_.replace_in(need);
    }
  }

  template <class T>
  void learn(const T& value) {
    using namespace serialize_detail;
    if constexpr (is_map<T>::value) {
      for (const auto& [key, element] : value) learn_name(key);
    } else if constexpr (is_set<T>::value) {
      for (const auto& element : value) learn_name(element);
    }
  }
  template <class T>
  void learn_name(const T& name) {
    if constexpr (serialize_detail::is_text<T>) redactor_.names_.insert(name);
  }
  void learn(const CloudInit& data) {
    learn_secret(data.user_data);
    learn_secret(data.network_config);
  }
  void learn(const RunningDevice& device) { learn_xml(device.xml); }
  void learn(const FirmwareCaptured& captured) {
    learn(ReportFirmware{captured.vm, captured.files, captured.problem, false, captured.set});
    learn(ReportFirmware{captured.vm, captured.files, captured.problem, true, captured.set});
  }
  void learn(const ReportFirmware& report) {
    ReportFirmware redacted = report;
    for (auto& [kind, file] : redacted.files) file.content = stand_in(file.content);
    redactor_.digests_.learn(report_digest(report), report_digest(redacted));
  }
  // The engine computes these digests again, and they cover no secret.
  void learn(const KnownDisks& disks) { keep(disks.seed); }
  void learn(const PlanAuditor& auditor) { keep(auditor.replicas_digest()); }
  void learn(const ConditionMonitor& monitor) {
    for (const Digest key : monitor.journal_needs()) keep(key);
  }
  void keep(Digest digest) { redactor_.digests_.learn(digest, digest); }
  void learn_xml(const std::string& xml) {
    if (!redactor_.is_learning_ || !redactor_.seen_xml_.insert(digest_of(xml)).second) return;
    for (const std::string& value : domain::masked_values(xml)) learn_secret(value);
  }
  void learn_secret(const std::string& value) {
    if (redactor_.is_learning_) redactor_.secrets_.insert(value);
  }

  // ---- Texts and digests ----

  // The engine never parses the XML, so text() becomes empty. The sizes count against the limit of
  // the state. They are rounded, because the exact ones would rule out most guesses of a password.
  void add_xml(const CompressedText& xml) {
    if (redactor_.is_learning_ && !redactor_.seen_xml_.contains(xml.digest())) {
      learn_xml(xml.text());
    }
    const std::size_t at = open();
    CompressedText::fields(xml, [&](std::uint32_t size, Digest digest, const std::string& stored) {
      constexpr std::size_t kUnit = 256;
      const auto rounded = [](std::size_t bytes) { return (bytes + kUnit - 1) / kUnit * kUnit; };
      encode(static_cast<std::uint32_t>(rounded(size)));
      add_digest(digest);
      encode(std::string(rounded(stored.size()), '\0'));
    });
    close(at);
  }

  void add_text(const std::string& text) {
    if (text.find("</domain") != text.npos) {  // a result of CompressedText::text()
      learn_xml(text);
      return encode(std::string());
    }
    if (redactor_.is_learning_) {
      redactor_.texts_.try_emplace(digest_of(text), text);
      return;
    }
    // An effect may have a copy of a confidential value, outside of its section.
    if (compares_ && (redactor_.stand_ins_.contains(text) || redactor_.issued_.contains(text))) {
      return;
    }
    encode(redacted_text(text));
  }
  std::string redacted_text(const std::string& text) {
    const std::string kept = redactor_.known_.hide_in(text);
    if (!compares_) return redactor_.digests_.replace_in(kept);
    return replace_digests_in(kept, [](Digest, std::string_view) { return std::string(); });
  }

  void add_digest(Digest digest) {
    if (compares_ || redactor_.is_learning_) return;
    // The engine identifies paths and certificates by their digests.
    const auto text = redactor_.texts_.find(digest);
    if (text != redactor_.texts_.end()) return encode(digest_of(redacted_text(text->second)));
    encode(redactor_.digests_.replace(digest));
  }

  // ---- Stand-ins ----

  void hide(std::string& text) {
    if (text.empty() || (compares_ && redactor_.issued_.contains(text))) return;
    auto& all = redactor_.stand_ins_;
    if (!all.contains(text)) {
      // A path must remain absolute, or the engine would reject the configuration.
      const auto made = fmt::format("{}hidden-{}", text.starts_with('/') ? "/" : "", all.size());
      all.emplace(text, *redactor_.issued_.insert(made).first);
    }
    text = all.at(text);
  }
  void hide(std::vector<std::string>& words) {
    for (std::string& word : words) hide(word);
  }
  void hide(std::map<std::string, std::string>& values) {
    for (auto& [key, value] : values) {
      // Several words may be a command line. A single one, such as an address, is needed in logs.
      if (value.find(' ') != value.npos || is_secret_option(key, value)) learn_secret(value);
      hide(value);
    }
  }
  void hide(std::map<std::string, std::vector<std::string>>& commands) {
    for (auto& [key, command] : commands) hide(command);
  }
  void hide_everywhere(std::string& text) {
    learn_secret(text);
    hide(text);
  }

  // The size is kept, because it counts against the limit of the state.
  Ciphertext stand_in(Ciphertext content) {
    const std::size_t size = content.size();
    hide_everywhere(content);
    content.resize(std::max(size, content.size()));
    return content;
  }

  Redactor& redactor_;
  const bool compares_;
  bool learns_states_ = false;
};

void Redactor::learn(const LazySegment& segment) {
  if (const auto components = std::make_unique<Components>();
      decode_components(segment.head().checkpoint, *components)) {
    Sink sink(*this);
    write(sink, *components);
  }
  for (std::size_t index = 0; index < segment.steps(); ++index) {
    const RecordedStep step = segment.step(index);
    Sink sink(*this);
    write(sink, step.input);
  }
}

std::set<std::string> Redactor::finish_learning() {
  // XML may repeat a name in an element that can hold credentials. Names remain in the bundle, and
  // replacing one would also break the order of its map.
  std::string names;
  for (const std::string& name : names_) names += name + '\n';
  std::erase_if(secrets_, [&](const std::string& secret) {
    return secret.size() < KnownSecrets::kMinSize || names.find(secret) != names.npos;
  });
  is_learning_ = false;
  known_ = KnownSecrets(secrets_);
  return std::move(secrets_);
}

void Redactor::learn_state(const ClusterState& state, const NodeBoot& host) {
  host_ = host;
  // The digest of a message to another site covers digests that only the first round replaces.
  for (int round = state.sites.peers.empty() ? 1 : 2; round > 0; --round) {
    Sink sink(*this);
    write(sink, state);
    const auto redacted = from_bytes<ClusterState>(std::move(sink).take(), Layout::sized);
    if (!redacted) return;  // the caller fails for the same reason
    digests_.learn_state(state, *redacted, host);
  }
}

std::optional<std::string> Redactor::redact_checkpoint(std::string_view checkpoint) {
  const auto components = std::make_unique<Components>();
  const auto context = decode_components(checkpoint, *components);
  if (!context) return std::nullopt;
  Sink sink(*this);
  write(static_cast<SizedSink&>(sink), *context);
  write(sink, *components);
  return std::move(sink).take();
}

std::optional<RecordedEvent> Redactor::redact(const RecordedEvent& input) {
  Sink sink(*this);
  sink.learn_states();
  write(sink, input);
  return from_bytes<RecordedEvent>(std::move(sink).take(), Layout::sized);
}

bool Redactor::are_same_decisions(const Effects& original, const Effects& redacted) {
  const auto encoded = [this](const Effects& effects) {
    Sink sink(*this, true);
    write(sink, effects);
    return std::move(sink).take();
  };
  return encoded(original) == encoded(redacted);
}

}  // namespace clusterd::ctl
