"""MkDocs hooks that build the documentation site from pages written for GitHub.

The site keeps the repository's layout, so relative links between pages work unchanged. README.md is the home page,
and its tables of pages are the navigation.
"""

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import PluginError
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]

# Pages outside docs/ that are part of the site.
EXTRA_PAGES = ("*.md", "examples/*/README.md", "examples/*/data/README.md", "tools/bench/**/README.md")

LINK = r"\[(?P<text>[^\]]+)\]\((?P<url>[^():\s]+)\)"  # relative links only
CODE_SPAN = r"(?P<ticks>`+)[^`]+(?P=ticks)"
FENCED_BLOCK = r"^ *```.*?^ *```$"
# Code is matched too, so that text in it is never mistaken for a link.
LINK_OR_CODE = re.compile(f"{FENCED_BLOCK}|{LINK}|{CODE_SPAN}", re.MULTILINE | re.DOTALL)
LIST_MARKER = re.compile(r"(- |\d+\. )")


def on_config(config: MkDocsConfig) -> MkDocsConfig:
    """Create the navigation from the README's tables of pages: the guide and the reference."""
    _, _, documentation = (ROOT / "README.md").read_text(encoding="utf-8").partition("\n## Documentation\n")
    parts = documentation.partition("\n## ")[0].split("\n### ")[1:]
    if not parts:
        raise PluginError('README.md has no tables of pages under "## Documentation"')
    config.nav = [{"Home": "README.md"}, *({part.splitlines()[0]: sections(part)} for part in parts)]
    return config


def sections(table: str) -> list[dict[str, list[dict[str, str]]]]:
    """Return one navigation section for each row of a table of pages."""
    return [
        {row.split("|")[1].strip(): [{link["text"]: link["url"]} for link in re.finditer(LINK, row)]}
        for row in table.splitlines()
        if row.startswith("|") and re.search(LINK, row)
    ]


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Give each page its path from the repository root, and add the pages outside docs/."""
    docs = Path(config.docs_dir).resolve()
    theme = [file for file in files if not Path(file.abs_src_path).resolve().is_relative_to(docs)]
    paths = [path for pattern in ("docs/**/*", *EXTRA_PAGES) for path in sorted(ROOT.glob(pattern)) if path.is_file()]
    content = [File(str(path.relative_to(ROOT)), str(ROOT), config.site_dir, config.use_directory_urls) for path in paths]
    return Files(theme + content)


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    """Adapt a page from GitHub's Markdown dialect and remove its links to source files."""
    markdown = unlink_sources(markdown, posixpath.dirname(page.file.src_uri), files)
    return indent_lists(unescape_table_code(markdown))


def unlink_sources(markdown: str, directory: str, files: Files) -> str:
    """Replace each link to a repository file that is not on the site with that file's path.

    Links to missing files are left in place, so that MkDocs reports them.
    """

    def replace(match: re.Match[str]) -> str:
        file = (match["url"] or "").partition("#")[0]
        path = posixpath.normpath(posixpath.join(directory, file))
        if not file or path in files or not (ROOT / path).exists():
            return match[0]
        if path.endswith(match["text"].strip("`")):
            return f"`{path}`"
        return f"{match['text']} (`{path}`)"

    return LINK_OR_CODE.sub(replace, markdown)


def unescape_table_code(markdown: str) -> str:
    """Unescape pipes in the code spans of tables. GitHub needs the backslash, but Python-Markdown would print it."""

    def unescape(row: re.Match[str]) -> str:
        return re.sub(CODE_SPAN, lambda code: code[0].replace("\\|", "|"), row[0])

    return re.sub(r"(?m)^ *\|.*", unescape, markdown)


def indent_lists(markdown: str) -> str:
    """Indent the content of list items by four spaces. GitHub aligns it with the marker, but Python-Markdown does not."""
    lines: list[str] = []
    width = 0  # of the current item's marker, or 0 outside a list
    fenced = False
    for line in markdown.split("\n"):
        if width and line.startswith(" " * width):
            line = "    " + line[width:]
        elif not fenced and (marker := LIST_MARKER.match(line)):
            if lines and lines[-1].startswith("    "):
                lines.append("")  # otherwise the item would merge into the previous item's last block
            width = len(marker[0])
        elif line:
            width = 0
        fenced ^= line.lstrip().startswith("```")
        lines.append(line)
    return "\n".join(lines)
