"""A hook for MkDocs: links that leave docs/ work in the repository, and on the site they lead to the repository."""

import re
from collections.abc import Mapping
from pathlib import Path

_LINK_TO_PARENT = re.compile(r"\]\(\.\./([^)#]*)")


def on_page_markdown(markdown: str, config: Mapping[str, str], **_: object) -> str:
    """Point each link that begins with "../" at the file or directory in the repository."""
    root = Path(config["docs_dir"]).parent

    def in_repository(link: re.Match[str]) -> str:
        path = link[1]
        if not (root / path).exists():
            return link[0]  # MkDocs reports it
        view = "tree" if (root / path).is_dir() else "blob"
        return f"]({config['repo_url']}/{view}/main/{path}"

    return _LINK_TO_PARENT.sub(in_repository, markdown)
