# SPDX-License-Identifier: Apache-2.0
"""MkDocs hooks that make a site of pages that are written for GitHub. They work with MkDocs 1.4 and 1.6.

A path is relative to the repository, and a URI is relative to the site. Files outside docs/ that a link leads to become
a part of the site, under repository/.
"""
import collections
import itertools
import json
import re
from pathlib import Path
from posixpath import dirname, join, normpath, relpath
from typing import Any, Iterator

from mkdocs.structure.files import File

ROOT = Path(__file__).resolve().parents[2]
LINK = re.compile(r"(?<=\]\()(?![a-z]+:)[^)#\s]+(?=[#)])")  # the file in a relative link
LOGO = "src/cmd/console/page/icon.svg"
headings: collections.Counter[str] = collections.Counter()  # of the current page
rows: dict[str, dict[str, str]] = {}  # additional search entries, by location


def read(path: str) -> str:
    return (ROOT / path).read_text(encoding="utf-8")


def path_of(file: Any) -> str:
    return Path(file.abs_src_path).resolve().relative_to(ROOT).as_posix()


def resolve(page: str, link: str) -> str:
    return normpath(join(dirname(page), link))


def uri_of(path: str) -> str:
    if path.startswith("docs/"):
        return path.removeprefix("docs/")
    # Browsers would download other types, and some web servers hide names that begin with a dot.
    return ("repository/" + path).replace("/.", "/") + ("" if path.endswith((".md", ".json")) else ".txt")


def github_anchor(heading: str, separator: str) -> str:
    name = re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")
    headings[name] += 1
    return name if headings[name] == 1 else f"{name}-{headings[name] - 1}"


def navigation() -> Iterator[dict[str, Any]]:
    """A section for each `##` of the index, with the pages whose links begin its rows. A page appears only once."""
    index = "docs/README.md"
    seen = {index}
    yield {"Home": uri_of(index)}
    for section in read(index).split("\n## ")[1:]:
        pages = []
        for title, link, anchor in re.findall(r"(?m)^(?:[|*-]|\d+\.) \[([^]]+)\]\(([^)#:]+\.md)(#?)", section):
            path = resolve(index, link)
            if path not in seen and not (anchor and f"]({link})" in read(index)):
                seen.add(path)
                pages.append({title.replace("`", ""): uri_of(path)})
        if pages:
            yield {section.partition("\n")[0]: pages}


def indent_lists(text: str) -> Iterator[str]:
    """Python-Markdown needs four spaces for each level, and a blank line after an item that has several blocks."""
    margins: list[int] = []  # the column of the text of each open item
    fenced = several_blocks = False
    for line in text.split("\n"):
        indent = len(line) - len(line.lstrip(" "))
        if line.strip() and not fenced:
            margins = [margin for margin in margins if margin <= indent]
        item = None if fenced else re.match(r" *([-*]|\d+\.) ", line)
        if item and several_blocks:
            yield ""
        yield "    " * len(margins) + line[max(margins, default=0):]
        if item:
            margins.append(item.end())
        several_blocks = not item and bool(margins) and (several_blocks or not line.strip())
        fenced ^= line.lstrip().startswith("```")


def on_config(config: Any) -> None:
    config.nav = list(navigation())
    config.mdx_configs["toc"]["slugify"] = github_anchor
    rows.clear()


def on_files(files: Any, config: Any) -> None:
    pages = [path_of(file) for file in files.documentation_pages()]
    for page in pages:
        for link in LINK.findall(read(page)):
            path = resolve(page, link)
            if (ROOT / path).is_file() and not files.get_file_from_path(uri_of(path)):
                file = File(uri_of(path), config.docs_dir, config.site_dir, config.use_directory_urls)
                file.abs_src_path = str(ROOT / path)
                files.append(file)
                if path.endswith(".md"):
                    pages.append(path)


def on_page_markdown(text: str, page: Any, **_: Any) -> str:
    def relink(link: re.Match[str]) -> str:
        path = resolve(path_of(page.file), link[0])
        return relpath(uri_of(path), dirname(page.file.src_uri) or ".") if (ROOT / path).is_file() else link[0]

    headings.clear()
    return "\n".join(indent_lists(LINK.sub(relink, text)))


def on_page_content(html: str, page: Any, **_: Any) -> str:
    """In the reference, each table row that begins with a message, key or metric becomes a search result."""
    def index(row: re.Match[str]) -> str:
        anchor = f"row-{next(numbers)}"
        title, text = (re.sub(r"<[^>]*>", "", cells) for cells in row.group(2, 3))
        rows[f"{page.url}#{anchor}"] = {"title": title, "text": text}
        return f'<tr id="{anchor}">{row[1]}'

    numbers = itertools.count(1)
    html = re.sub(r"<td.*", lambda cell: cell[0].replace("\\|", "|"), html)  # GitHub also unescapes it in code
    if page.url.startswith("reference/"):
        html = re.sub(r"(?s)<tr>(\n<td>(<code>[^-].*?)</td>(.*?)</tr>)", index, html)
    return html


def trim_search(site: Path) -> None:
    """Pages for contributors would hide the manual's answers. Of those, the search keeps only the design titles."""
    file = site / "search/search_index.json"
    index = json.loads(file.read_bytes())
    entries = []
    for entry in index["docs"]:
        location = entry["location"]
        if re.fullmatch(r"design/[^#]*", location):
            entries.append({**entry, "text": ""})
        elif not re.match(r"design/|repository/(?!CHANGELOG|SECURITY)", location):
            entries.append(entry)
    index["docs"] = entries + [{"location": location, **row} for location, row in rows.items()]
    file.write_text(json.dumps(index))


def on_post_build(config: Any) -> None:
    site = Path(config.site_dir)
    (site / "logo.svg").write_text(read(LOGO))
    trim_search(site)
