"""A hook of MkDocs that makes the site complete without the repository.

Documents link to examples, manifests, headers and folders by their relative paths. This hook generates a page below files/ for each
such target, and redirects the link to it. It also adds the manual pages to the navigation.
A link to a missing file stays as it is, so that MkDocs reports it."""
import os
import pathlib
import re
import subprocess

import openapi_page
from mkdocs.structure.files import File

ROOT = pathlib.Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
MANUALS = sorted((DOCS / "man").iterdir())
OPENAPI = DOCS / "reference/openapi.yaml"
PROJECT = (ROOT / "CONTRIBUTING.md", ROOT / "CHANGELOG.md", ROOT / "SECURITY.md")
IMAGES = (".png", ".svg")
LANGUAGES = {".h": "c", ".mjs": "js", ".service": "ini", ".env": "sh", ".yml": "yaml"}  # otherwise the suffix is the language
CODE_OR_LINK = re.compile(r"^ *```.*?^ *```|`[^`\n]*`|\]\((?P<path>[^)\s#:]+)(?P<anchor>#[^)\s]*)?\)", re.M | re.S)
NOT_SEARCHED = "---\nsearch: {exclude: true}\n---\n"


def page_of(path):
    """The place in the site that shows this file or folder of the repository."""
    if path == OPENAPI:
        return "reference/endpoints.md"
    if path in MANUALS:
        return f"man/{path.name}.md"
    if (path / "README.md").is_file():
        return page_of(path / "README.md")
    if path.is_relative_to(DOCS) and path.suffix in (".md", *IMAGES):
        return str(path.relative_to(DOCS))
    return f"files/{visible_name(path).removesuffix('.md')}.md"


def visible_name(path):
    """MkDocs leaves out names that begin with a dot."""
    return "/".join(part.lstrip(".") for part in path.relative_to(ROOT).parts)


def manual_page(path):
    html = subprocess.run(["mandoc", "-Thtml", "-Ofragment", path], capture_output=True, text=True, check=True, timeout=60).stdout
    html = re.sub(r"<(/?)h([12])", lambda tag: f"<{tag[1]}h{int(tag[2]) + 1}", html)  # the title is the only h1
    return f'# {path.stem}({path.suffix[1:]})\n\n<div class="manual">\n{html}</div>\n'


class Site:
    def __init__(self, files, config):
        self.files, self.config = files, config

    def add(self, path):
        """Generates the page for a file or folder, unless the site has it. Returns its place."""
        place = page_of(path)
        if not self.files.get_file_from_path(place):
            page = File.generated(self.config, place, content="")
            self.files.append(page)  # before its content, which can link back to it
            page.content_string = self.content_of(path)
        return place

    def content_of(self, path):
        if path == OPENAPI:
            return openapi_page.render(path)
        if path in MANUALS:
            return manual_page(path)
        if (path / "README.md").is_file():
            return self.content_of(path / "README.md")
        if path.suffix == ".md":
            return self.redirect_links(path.read_text(encoding="utf-8"), path)
        text = f"{NOT_SEARCHED}# `{path.name}`\n\nThis is `{path.relative_to(ROOT)}` in the source tree.\n\n"
        if path.is_file():
            return text + self.listing(path, path)
        for file in sorted(path.rglob("[!.]*")):
            if file.is_file() and not self.config.exclude_docs.match_file(file.relative_to(ROOT)):
                text += f"## `{file.relative_to(path)}`\n\n{self.listing(file, path)}"
        return text

    def listing(self, file, shown_in):
        """A link that downloads the file, and its text."""
        place = f"downloads/{visible_name(file)}.txt"  # every web server knows this type, and MkDocs does not convert it
        if not self.files.get_file_from_path(place):
            self.files.append(File.generated(self.config, place, abs_src_path=str(file)))
        link = f'<a href="{relative(place, shown_in)}" download="{file.name}">Download {file.name}</a>\n\n'
        content = file.read_bytes()
        if b"\0" in content:
            return link
        return f"{link}``````{LANGUAGES.get(file.suffix, file.suffix[1:])}\n{content.decode(errors='replace').rstrip()}\n``````\n\n"

    def redirect_links(self, text, document):
        def redirect(match):
            if not match["path"]:
                return match[0]
            target = (document.parent / match["path"]).resolve()
            if not target.exists() or not target.is_relative_to(ROOT):
                return match[0]
            return f"]({relative(self.add(target), document)}{match['anchor'] or ''})"

        return CODE_OR_LINK.sub(redirect, text)


def relative(place, document):
    return os.path.relpath(place, os.path.dirname(page_of(document)) or ".")


def on_config(config):
    sections = {title: pages for section in config.nav for title, pages in section.items()}
    sections["Reference"].append({"Manual pages": [page_of(path) for path in MANUALS]})
    sections["Design"].append({"The project": [page_of(path) for path in PROJECT]})


def on_files(files, config):
    site = Site(files, config)
    for page in files.documentation_pages():
        page.content_string = site.redirect_links(page.content_string, DOCS / page.src_uri)
    for path in (OPENAPI, *MANUALS, *PROJECT):
        site.add(path)


def on_page_markdown(markdown, page, **_):
    """A search lists the guides before the internals."""
    if page.file.src_uri.startswith(("internals/", "man/", "files/")):
        page.meta.setdefault("search", {"boost": 0.3})
    return markdown
