"""The hooks with which MkDocs builds the documentation site (mkdocs.yml).

The site has the layout of the repository, so the same relative links work in both. Pages are
rendered as CommonMark, because MkDocs' own dialect breaks the code blocks in numbered steps.
A broken link or a page outside the navigation is a warning, which fails a strict build.
"""

import logging
import os
import pathlib
import urllib.parse
from html import escape

from markdown_it import MarkdownIt
from mdit_py_plugins.anchors import anchors_plugin
from mdit_py_plugins.deflist import deflist_plugin
from mkdocs.structure.files import File, Files
from mkdocs.structure.toc import get_toc

INDEX = "docs/README.md"
MANUALS = "docs/reference/man/"
# The navigation has all pages of these folders, wherever the index links to one of them.
COLLECTIONS = ("docs/runbooks", "docs/design", "docs/reference/man")
MARKDOWN = MarkdownIt().enable("table").use(deflist_plugin).use(anchors_plugin, max_level=6)

log = logging.getLogger("mkdocs.clusterd")
documents = {}  # by their paths in the repository


class Document:
    """A parsed page. `headings` has the level, the anchor and the text of each heading."""

    def __init__(self, root, path):
        self.path = path
        text = (root / path).read_text(encoding="utf-8")
        self.tokens = MARKDOWN.parse(text)
        for token in (child for block in self.tokens for child in block.children or [block]):
            if token.type.startswith("html_") and not token.content.startswith("<!--"):
                log.warning("%s has HTML, which cannot be checked: %s", path, token.content)
        if path.startswith(MANUALS):  # a manual has no title, and its sections are at the top level
            for token in self.tokens:
                if token.type.startswith("heading_"):
                    token.tag = f"h{int(token.tag[1]) + 1}"
            name, section, _ = os.path.basename(path).rsplit(".", 2)
            self.tokens[:0] = MARKDOWN.parse(f"# {name}({section})")
        self.headings = [(int(token.tag[1]), token.attrs["id"], plain_text(inline))
                         for token, inline in zip(self.tokens, self.tokens[1:])
                         if token.type == "heading_open"]

    def links(self, tokens=None):
        """Yields the token, its attribute, the path and the anchor of each local link or image."""
        for inline in tokens or self.tokens:
            for token in inline.children or ():
                for attribute in {"href", "src"} & set(token.attrs):
                    url = urllib.parse.urlsplit(urllib.parse.unquote(token.attrs[attribute]))
                    if not url.scheme:
                        path = os.path.normpath(os.path.join(os.path.dirname(self.path), url.path))
                        yield token, attribute, path if url.path else self.path, url.fragment


def plain_text(inline):
    return "".join(child.content for child in inline.children)


def markdown_files(root):
    """Yields the path of each Markdown file, except in hidden folders and the output of builds."""
    for folder, children, names in os.walk(root):
        children[:] = [name for name in children if not name.startswith(".")
                       and name not in ("build", "debian", "node_modules")]
        yield from (os.path.relpath(os.path.join(folder, name), root)
                    for name in names if name.endswith(".md"))


def navigation(index):
    """Returns a section for each second-level heading of the index, with an entry for the first
    link of each list item."""
    sections, listed = [{"All pages": INDEX}], {INDEX}
    for before, token in zip(index.tokens, index.tokens[1:]):
        if before.type == "heading_open" and before.tag == "h2":
            entries = []
            sections.append({plain_text(token): entries})
        elif token.level > 1 and (links := list(index.links([token]))):
            link, _, path, _ = links[0]
            title = token.children[token.children.index(link) + 1].content
            folder = os.path.dirname(path)
            if folder in COLLECTIONS:
                pages = sorted((x for x in documents if os.path.dirname(x) == folder),
                               key=lambda x: x != path)
                entries.append({title: [{documents[x].headings[0][2]: x} for x in pages]})
                listed.update(pages)
            else:
                entries.append({title: path})
                listed.add(path)
    for path in sorted(set(documents) - listed):
        log.warning("%s is not in the navigation; list it in %s", path, INDEX)
    return sections


def on_files(files, config):
    """Returns the files of the theme, all pages and the files to which they link."""
    root = pathlib.Path(config.config_file_path).parent
    documents.clear()
    documents.update((path, Document(root, path)) for path in sorted(markdown_files(root)))
    config.nav = navigation(documents[INDEX])
    paths = set(documents)
    for document in documents.values():
        for _, _, path, anchor in document.links():
            headings = documents[path].headings if path in documents else ()
            if path.startswith(("..", "/")) or not (root / path).is_file():
                log.warning("%s links to %s, which is no file of the tree", document.path, path)
            elif anchor and anchor not in (heading[1] for heading in headings):
                log.warning("%s links to %s#%s, which is no heading", document.path, path, anchor)
            else:
                paths.add(path)
    theme = [file for file in files if not file.abs_src_path.startswith(config.docs_dir)]
    return Files(theme + [File(path, str(root), config.site_dir, False) for path in sorted(paths)])


def on_page_markdown(markdown, **_):
    """Leaves nothing for MkDocs' own renderer."""
    return ""


def on_page_content(html, page, files, **_):
    """Returns the HTML of the page, and sets its table of contents."""
    document = documents[page.file.src_uri]
    for token, attribute, path, anchor in document.links():
        if target := files.get_file_from_path(path):
            token.attrs[attribute] = target.url_relative_to(page.file) + (anchor and f"#{anchor}")
    parents = [{"level": 0, "children": []}]
    for level, anchor, text in document.headings:
        while parents[-1]["level"] >= level:
            parents.pop()
        parents.append({"level": level, "id": anchor, "name": escape(text), "children": []})
        parents[-2]["children"].append(parents[-1])
    page.toc = get_toc(parents[0]["children"])
    return MARKDOWN.renderer.render(document.tokens, MARKDOWN.options, {})
