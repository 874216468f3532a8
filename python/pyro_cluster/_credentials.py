"""Secrets and TLS contexts from files, which are read again when they change."""

from __future__ import annotations

import codecs
import os
import re
import ssl
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Generic, NoReturn, TypeVar

from ._runtime import log

T = TypeVar("T")

SYSTEM_CA = "system"
"""The value of ``tls-ca`` that stands for the CAs of the operating system."""

# White space, and the invisible characters that come along with copied text.
_PADDING = re.compile(r"^[\s\u200b\u2060\ufeff]+|[\s\u200b\u2060\ufeff]+$")
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)


def trim(text: str) -> str:
    """Strip white space and zero-width characters."""
    return _PADDING.sub("", text)


def _read_lines(path: Path) -> list[str]:
    """Return the trimmed lines of a UTF-8 or UTF-16 file. Invalid bytes become U+FFFD."""
    data = path.read_bytes()
    wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    text = data.decode("utf-16" if wide else "utf-8", errors="replace")
    return [trim(line) for line in re.split(r"\r\n?|\n", text)]


def read_secret(path: Path) -> str:
    """Return the first line that is neither blank nor a comment. No error quotes the file."""
    for number, line in enumerate(_read_lines(path), 1):
        if not line or line.startswith("#"):
            continue
        if "\0" in line or "\ufffd" in line:
            raise ValueError(f"{path}: line {number} is not UTF-8: save the file as UTF-8")
        return line
    raise ValueError(f"{path} has no secret: write it on a line that does not begin with #")


@dataclass(frozen=True)
class TLSFiles:
    """The settings ``tls-ca``, ``tls-cert``, ``tls-key`` and ``tls-common-name``."""

    ca: Path | None  # a file or a directory; None for the CAs of the operating system
    cert: Path | None
    key: Path | None
    common_name: bool

    def paths(self) -> list[Path]:
        """Return all files that the contexts are made from."""
        return [*self._ca_files(), *filter(None, (self.cert, self.key))]

    def client(self) -> ssl.SSLContext:
        """Build a context for outgoing connections."""
        context = self._load(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.Purpose.SERVER_AUTH)
        context.hostname_checks_common_name = self.common_name
        return context

    def server(self) -> ssl.SSLContext:
        """Build a context for a server that admits only clients with a certificate of the CA."""
        if self.cert is None:
            raise ValueError("a server needs a certificate for TLS: set PCLUSTER_TLS_CERT and PCLUSTER_TLS_KEY")
        context = self._load(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.Purpose.CLIENT_AUTH)
        context.verify_mode = ssl.CERT_REQUIRED
        return context

    def _ca_files(self) -> list[Path]:
        if self.ca is None:
            return []
        return sorted(filter(Path.is_file, self.ca.iterdir())) if self.ca.is_dir() else [self.ca]

    def _load(self, context: ssl.SSLContext, purpose: ssl.Purpose) -> ssl.SSLContext:
        def refuse_passphrase() -> NoReturn:  # OpenSSL would prompt on the terminal
            raise ValueError(f"{self.key} has a passphrase: remove it with `openssl pkey`")

        if self.ca is None:
            context.load_default_certs(purpose)
        else:
            text = "\n".join(line for path in self._ca_files() for line in _read_lines(path))
            try:
                context.load_verify_locations(cadata="\n".join(_CERTIFICATE.findall(text)))
            except (ssl.SSLError, TypeError, ValueError) as error:
                raise ValueError(f"{self.ca} does not hold CA certificates in PEM format") from error
        if self.cert is not None:
            try:
                context.load_cert_chain(self.cert, self.key, refuse_passphrase)
            except ssl.SSLError as error:
                raise ValueError(
                    f"{self.cert} and {self.key} are not a certificate and its key, as PEM in UTF-8"
                ) from error
        return context


class Reloading(Generic[T]):
    """A callable that returns a value made from files, and makes it again when they have changed.

    The first load raises its error. Later ones log it and keep the previous value, because a
    rotation replaces one file after the other. Threads may race to load; each gets a whole value.
    """

    def __init__(self, load: Callable[[], T], paths: Callable[[], Sequence[Path]]) -> None:
        self._load = load
        self._paths = paths
        self._loaded: tuple[object, T] | None = None

    def __call__(self) -> T:
        loaded = self._loaded
        version: object = None
        try:
            version = [(s.st_ino, s.st_mtime_ns, s.st_size) for s in map(os.stat, self._paths())]
            if loaded is None or version != loaded[0]:
                loaded = version, self._load()
        except (OSError, ValueError) as error:
            if loaded is None:
                raise
            if version != loaded[0]:
                log.warning("keeping the previous credentials: %s", error)
            loaded = version, loaded[1]
        self._loaded = loaded
        return loaded[1]
