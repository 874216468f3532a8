"""A hook for MkDocs, which adapts pages that are written for the repository to the site."""

import posixpath
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

_LINK_TO_PARENT = re.compile(r"\]\((\.\./[^)#]*)")
_LINK_TO_ANCHOR = re.compile(r'href="([\w./-]+)\.html#([^"]+)"')
_NOT_ON_THE_SITE = re.compile(r"<!-- not on the site -->\n.*?\n\n", re.DOTALL)  # marks one paragraph


def on_page_markdown(markdown: str, page: Any, config: Mapping[str, str], **_: object) -> str:
    """Drop the remarks for readers of the repository, and point links that leave the manual at the repository."""
    markdown = _NOT_ON_THE_SITE.sub("", markdown)
    root = Path(config["docs_dir"]).parent

    def in_repository(link: re.Match[str]) -> str:
        path = _resolve(link[1], f"docs/{page.file.src_uri}")
        if path.startswith("docs/") or not (root / path).exists():
            return link[0]  # MkDocs follows it, or reports it
        view = "tree" if (root / path).is_dir() else "blob"
        return f"]({config['repo_url']}/{view}/main/{path}"

    return _LINK_TO_PARENT.sub(in_repository, markdown)


def on_page_content(html: str, page: Any, files: Any, **_: object) -> str:
    """Have MkDocs check the anchors that docstrings link to. By itself it checks only that their pages exist."""
    if page.links_to_anchors is None:  # with --verbose, MkDocs checks no anchors
        return html
    for name, anchor in _LINK_TO_ANCHOR.findall(html):
        target = files.get_file_from_path(_resolve(f"{name}.md", page.file.src_uri))
        if target is not None:
            page.links_to_anchors.setdefault(target, {}).setdefault(anchor, f"{name}.md#{anchor}")
    return html


def _resolve(link: str, page: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link))
