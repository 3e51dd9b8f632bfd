#include "clusterd/ctl/config/domain_schema.h"

#include <fmt/core.h>
#include <libxml/parser.h>
#include <libxml/relaxng.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <set>
#include <string_view>

#include "clusterd/base/text.h"
#include "clusterd/notices/config.h"

namespace clusterd::ctl {
namespace {

template <auto kFree>
struct XmlFree {
  void operator()(auto* object) const { kFree(object); }
};
template <class T, auto kFree>
using XmlOwner = std::unique_ptr<T, XmlFree<kFree>>;
using XmlDocument = XmlOwner<xmlDoc, xmlFreeDoc>;

// The smallest valid domain, to which suspect elements are added one at a time.
constexpr std::string_view kMinimalDomain =
    "<domain type='kvm'><name>a</name><os><type>hvm</type></os><devices/></domain>";
// The search for the cause within one element gives up after this many validations.
constexpr std::size_t kMaxSuspects = 300;

std::string_view xml_string(const xmlChar* text) {
  return text == nullptr ? "" : reinterpret_cast<const char*>(text);
}

XmlDocument parse_xml(std::string_view xml) {
  constexpr int kOptions = XML_PARSE_NONET | XML_PARSE_NOBLANKS | XML_PARSE_BIG_LINES;
  return XmlDocument(
      xmlReadMemory(xml.data(), static_cast<int>(xml.size()), nullptr, "UTF-8", kOptions));
}

std::vector<xmlNode*> child_elements(xmlNode* parent) {
  std::vector<xmlNode*> children;
  for (auto* child = xmlFirstElementChild(parent); child; child = xmlNextElementSibling(child)) {
    children.push_back(child);
  }
  return children;
}

void erase_node(xmlNode* node) {
  xmlUnlinkNode(node);
  xmlFreeNode(node);
}

// Takes a node or an attribute out of its document for the lifetime of this object.
class Without {
 public:
  explicit Without(xmlNode* node) : node_(node), parent_(node->parent), next_(node->next) {
    xmlUnlinkNode(node);
  }
  ~Without() { next_ ? xmlAddPrevSibling(next_, node_) : xmlAddChild(parent_, node_); }
  Without(const Without&) = delete;
  Without& operator=(const Without&) = delete;

 private:
  xmlNode* node_;
  xmlNode* parent_;
  xmlNode* next_;
};

// Lists the attributes and elements in `element`, the innermost first.
void list_suspects(xmlNode* element, std::vector<xmlNode*>& suspects) {
  for (xmlNode* child : child_elements(element)) {
    list_suspects(child, suspects);
    suspects.push_back(child);
  }
  for (xmlAttr* attribute = element->properties; attribute; attribute = attribute->next) {
    suspects.push_back(reinterpret_cast<xmlNode*>(attribute));
  }
}

std::string attribute_text(const xmlNode* attribute) {
  const std::string_view name = xml_string(attribute->name);
  const bool shown = attribute->children != nullptr && name != "passwd";
  return fmt::format("{}='{}'", name,
                     shown ? sanitize_line(xml_string(attribute->children->content), 60) : "");
}

std::string start_tag(const xmlNode* element) {
  std::string tag = "<" + std::string(xml_string(element->name));
  for (xmlAttr* attribute = element->properties; attribute; attribute = attribute->next) {
    tag += " " + attribute_text(reinterpret_cast<xmlNode*>(attribute));
  }
  return sanitize_line(tag, 200) + ">";
}

// libxml2 blames the outermost element of an <interleave> ("Extra element devices in interleave"),
// so this class finds the cause by validating parts of the document.
class SchemaChecker {
 public:
  explicit SchemaChecker(xmlRelaxNG* schema) : context_(xmlRelaxNGNewValidCtxt(schema)) {}

  void check(const std::string& file, const std::string& xml, config::ConfigErrors& errors) {
    const auto report = [&](long line, const std::string& message) {
      errors.push_back({{file, static_cast<int>(std::max(line, 1L)), 1}, message});
    };
    if (xml.find("<!DOCTYPE") != std::string::npos) {
      return errors.push_back({config::place_of(file, xml, xml.find("<!DOCTYPE")),
                               "a document type declaration is not allowed"});
    }
    const XmlDocument document = parse_xml(xml);
    if (!document) {
      const xmlError* error = xmlGetLastError();
      return report(error ? error->line : 1,
                    "invalid XML: " + sanitize_line(error ? error->message : "", 200));
    }
    xmlNode* root = xmlDocGetRootElement(document.get());
    std::set<std::string> controllers = remove_known_controllers(root);
    if (is_valid(document.get())) return valid_controllers_.merge(controllers);
    if (errors.count_if_full()) return;
    const std::size_t earlier_errors = errors.size();
    const auto examine = [&](xmlNode* part) {
      if (const auto cause = cause_in_part(part)) report(cause->line, cause->message);
    };
    for (xmlNode* part : child_elements(root)) {
      const bool is_list = xml_string(part->name) == "devices";
      for (xmlNode* one : is_list ? child_elements(part) : std::vector{part}) examine(one);
    }
    if (errors.size() != earlier_errors) return;
    // The parts are valid, so the cause is their combination or an attribute of <domain>.
    const Culprit cause = cause_in(document.get(), root);
    report(cause.line, cause.message);
  }

 private:
  struct Culprit {
    long line;
    std::string message;
  };

  bool is_valid(xmlDoc* document) { return xmlRelaxNGValidateDoc(context_.get(), document) == 0; }

  // Controllers make up most of a typical domain, repeat between domains, and are allowed in any
  // number. Removes those that were valid in an earlier domain, and returns the text of the others.
  std::set<std::string> remove_known_controllers(xmlNode* root) const {
    std::set<std::string> unknown;
    const XmlOwner<xmlBuffer, xmlBufferFree> buffer(xmlBufferCreate());
    for (xmlNode* part : child_elements(root)) {
      if (xml_string(part->name) != "devices") continue;
      for (xmlNode* device : child_elements(part)) {
        if (xml_string(device->name) != "controller") continue;
        xmlBufferEmpty(buffer.get());
        xmlNodeDump(buffer.get(), device->doc, device, 0, 0);
        std::string text(xml_string(xmlBufferContent(buffer.get())));
        if (valid_controllers_.contains(text)) {
          erase_node(device);
        } else {
          unknown.insert(std::move(text));
        }
      }
    }
    return unknown;
  }

  // Validates a child of <domain> or of <devices> by itself.
  std::optional<Culprit> cause_in_part(xmlNode* part) {
    const XmlDocument trial = parse_xml(kMinimalDomain);
    xmlNode* root = xmlDocGetRootElement(trial.get());
    const bool is_device = xml_string(part->parent->name) == "devices";
    xmlNode* parent = is_device ? xmlLastElementChild(root) : root;
    for (xmlNode* present : child_elements(parent)) {
      if (xmlStrEqual(present->name, part->name)) erase_node(present);
    }
    xmlNode* copy = xmlAddChild(parent, xmlDocCopyNode(part, trial.get(), 1));
    if (is_valid(trial.get())) return std::nullopt;
    return cause_in(trial.get(), copy);
  }

  // Blames the innermost attribute or element without which the document is valid.
  Culprit cause_in(xmlDoc* document, xmlNode* element) {
    std::vector<xmlNode*> suspects;
    list_suspects(element, suspects);
    if (suspects.size() > kMaxSuspects) suspects.resize(kMaxSuspects);
    const auto found = std::find_if(suspects.begin(), suspects.end(), [&](xmlNode* suspect) {
      const Without removed(suspect);
      return is_valid(document);
    });
    const xmlNode* culprit = found == suspects.end() ? element : *found;
    if (culprit->type == XML_ATTRIBUTE_NODE) {
      return {xmlGetLineNo(culprit->parent),
              fmt::format("libvirt's schema does not allow {} in this <{}>",
                          attribute_text(culprit), xml_string(culprit->parent->name))};
    }
    return {xmlGetLineNo(culprit),
            fmt::format("libvirt's schema does not allow this {} here: check its name, its "
                        "attributes and its content",
                        start_tag(culprit))};
  }

  XmlOwner<xmlRelaxNGValidCtxt, xmlRelaxNGFreeValidCtxt> context_;
  std::set<std::string> valid_controllers_;
};

}  // namespace

std::vector<Finding> check_domain_schema(config::LoadedDeclarations& loaded,
                                         const std::string& path) {
  if (loaded.domain_files.empty()) return {};
  // libxml2 would otherwise print each error of each trial.
  xmlSetStructuredErrorFunc(nullptr, [](void*, auto*) {});
  const XmlOwner<xmlRelaxNGParserCtxt, xmlRelaxNGFreeParserCtxt> parser(
      xmlRelaxNGNewParserCtxt(path.c_str()));
  const XmlOwner<xmlRelaxNG, xmlRelaxNGFree> schema(xmlRelaxNGParse(parser.get()));
  if (!schema) return {{"vms", notice::config_schema_unavailable(path), Severity::warning}};
  SchemaChecker checker(schema.get());
  for (const auto& [digest, file] : loaded.domain_files) {
    checker.check(file, loaded.declarations.domain_xml.at(digest).text(), loaded.errors);
  }
  return {};
}

std::vector<Finding> check_changed_domains(config::LoadedDeclarations& loaded,
                                           const Configuration& stored) {
  std::erase_if(loaded.domain_files, [&](const auto& file) {
    const auto known = stored.domain_xml.find(file.first);
    return known != stored.domain_xml.end() &&
           known->second == loaded.declarations.domain_xml.at(file.first);
  });
  return check_domain_schema(loaded);
}

}  // namespace clusterd::ctl
