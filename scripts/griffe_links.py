"""An extension for Griffe, which reads the docstrings for the site: it turns their citations of the manual into links.

A docstring cites a page as `docs/guide/jobs.md#dead-letters`, which is what a reader of help() needs.
"""

import re
from pathlib import Path

import griffe

_MANUAL = Path(__file__).parent.parent / "docs"
_CITATION = re.compile(r"`?\bdocs/(?P<page>[\w/-]+\.md)(?P<anchor>#[\w-]+)?`?")
_TITLE = re.compile(r"^# (.+)$", re.MULTILINE)


class ManualLinks(griffe.Extension):
    """A link to a missing page or anchor fails the build, with the help of mkdocs_links.py."""

    def on_instance(self, *, obj: griffe.Object, **_: object) -> None:
        if obj.docstring is not None:
            obj.docstring.value = _CITATION.sub(_link, obj.docstring.value)


def _link(citation: re.Match[str]) -> str:
    page = citation["page"]
    anchor = citation["anchor"] or ""
    return f"[{_title_of(page)}](../{page}{anchor})"  # the API's pages are in docs/reference


def _title_of(page: str) -> str:
    path = _MANUAL / page
    title = _TITLE.search(path.read_text(encoding="utf-8")) if path.exists() else None
    return title[1] if title else page
