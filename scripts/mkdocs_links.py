"""A hook for MkDocs, which adapts pages that are written for the repository to the site."""

import re
from collections.abc import Mapping
from pathlib import Path

_LINK_TO_PARENT = re.compile(r"\]\(\.\./([^)#]*)")
_NOT_ON_THE_SITE = re.compile(r"<!-- not on the site -->\n.*?\n\n", re.DOTALL)  # marks one paragraph


def on_page_markdown(markdown: str, config: Mapping[str, str], **_: object) -> str:
    """Drop the remarks for readers of the repository, and point links that begin with "../" at the repository."""
    markdown = _NOT_ON_THE_SITE.sub("", markdown)
    root = Path(config["docs_dir"]).parent

    def in_repository(link: re.Match[str]) -> str:
        path = link[1]
        if not (root / path).exists():
            return link[0]  # MkDocs reports it
        view = "tree" if (root / path).is_dir() else "blob"
        return f"]({config['repo_url']}/{view}/main/{path}"

    return _LINK_TO_PARENT.sub(in_repository, markdown)
