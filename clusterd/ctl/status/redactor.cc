#include "clusterd/ctl/status/redactor.h"

#include <fmt/core.h>

#include <algorithm>
#include <memory>

#include "clusterd/base/assert.h"
#include "clusterd/domain/xml_diff.h"
#include "clusterd/engine/components.h"
#include "clusterd/engine/data/offers/offers.h"
#include "clusterd/engine/data/sites/assignment.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/vm/firmware/records.h"
#include "clusterd/model/config/fence_option.h"
#include "clusterd/model/serialization.h"

namespace clusterd::ctl {

// A SizedSink that receives each value before it is encoded, at any depth.
class Redactor::Sink : public SizedSink {
 public:
  // With `compares`, the sink omits stand-ins and digests, and the result cannot be decoded.
  explicit Sink(Redactor& redactor, bool compares = false)
      : redactor_(redactor), compares_(compares) {}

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
    } else if constexpr (std::is_same_v<T, Ack> || std::is_same_v<T, DigestChecker>) {
      // A digest of the state would confirm a guessed secret, and is only compared with others.
      const bool before = std::exchange(hides_digests_, true);
      encode(value);
      hides_digests_ = before;
    } else if constexpr (requires(T & copy) { hide_members(copy); }) {
      T copy = value;
      hide_members(copy);
      add_members(copy);
    } else {
      if (redactor_.is_learning_) learn(value);
      add_members(value);
    }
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
      if constexpr (requires(Value & copy) { hide(copy); }) {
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
  // These digests would confirm a guessed secret, and the engine only compares them.
  void hide_members(DomainFacts& domain) {
    for (auto& [key, digest] : domain.settings.edit_all()) digest = stand_in(digest);
  }
  void hide_members(LiveChanges& changes) {
    for (auto& [key, digest] : changes.settings) digest = stand_in(digest);
  }
  void hide_members(VmDeclaration& vm) {
    for (auto& [target, digest] : vm.filled_with) digest = stand_in(digest);
  }
  void hide_members(Volume& volume) {
    if (volume.pristine) volume.pristine = stand_in(*volume.pristine);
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
    redactor_.recomputed_[report_digest(report)] = report_digest(redacted);
  }
  void learn_xml(const std::string& xml) {
    if (!redactor_.is_learning_ || !redactor_.seen_xml_.insert(digest_of(xml)).second) return;
    for (const std::string& value : domain::masked_values(xml)) learn_secret(value);
  }
  void learn_secret(const std::string& value) {
    if (redactor_.is_learning_) redactor_.secrets_.insert(value);
  }

  // ---- Texts and digests ----

  // The engine never parses the XML, so only its size and its digest remain. text() is then empty.
  void add_xml(const CompressedText& xml) {
    if (redactor_.is_learning_ && !redactor_.seen_xml_.contains(xml.digest())) {
      learn_xml(xml.text());
    }
    const std::size_t at = open();
    CompressedText::fields(xml, [&](std::uint32_t size, Digest digest, const std::string& stored) {
      encode(size);
      encode(digest);
      encode(std::string(stored.size(), '\0'));
    });
    close(at);
  }

  void add_text(const std::string& text) {
    if (text.find("</domain") != text.npos) {  // a result of CompressedText::text()
      learn_xml(text);
      return encode(std::string());
    }
    if (redactor_.is_learning_) return;
    // An effect may have a copy of a confidential value, outside of its section.
    if (compares_ && (redactor_.stand_ins_.contains(text) || redactor_.issued_.contains(text))) {
      return;
    }
    encode(redactor_.known_.hide_in(text));
  }

  void add_digest(Digest digest) {
    if (compares_) return;
    if (hides_digests_) return encode(stand_in(digest));
    const auto recomputed = redactor_.recomputed_.find(digest);
    encode(recomputed == redactor_.recomputed_.end() ? digest : recomputed->second);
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
  Digest stand_in(Digest digest) {
    if (digest == Digest{}) return digest;
    auto& all = redactor_.digest_stand_ins_;
    return all.try_emplace(digest, Digest(all.size() + 1)).first->second;
  }

  Redactor& redactor_;
  const bool compares_;
  bool hides_digests_ = false;
};

void Redactor::learn(const Segment& segment) {
  if (const auto components = std::make_unique<Components>();
      decode_components(segment.head.checkpoint, *components)) {
    Sink sink(*this);
    write(sink, *components);
  }
  for (const RecordedStep& step : segment.steps) {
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

bool Redactor::learn_plan_digests(const ClusterState& original, const ClusterState& redacted) {
  bool has_learned = false;
  for (const auto& [name, plan] : original.config.recovery_plans) {
    if (plan.received || !owns_plan(original, name) || !owns_plan(redacted, name)) continue;
    const Digest offer = offer_digest(original, name);
    if (recomputed_.try_emplace(offer, offer_digest(redacted, name)).second) has_learned = true;
  }
  return has_learned;
}

bool Redactor::learn_assignment_digest(const ClusterState& original, const ClusterState& redacted,
                                       const NodeBoot& host) {
  const Digest before = assignment_of(original, host).inputs;
  const Digest after = assignment_of(redacted, host).inputs;
  return before != after && recomputed_.try_emplace(before, after).second;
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
