"""Secrets and TLS contexts from files, which are read again when they change."""

from __future__ import annotations

import contextlib
import json
import os
import re
import ssl
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

from .._io._runtime import log

SYSTEM_CA = "system"
"""The value of ``tls-ca`` that stands for the CAs of the operating system."""

_MAX_FILE_BYTES = 8 << 20  # as textfile.MaxCredentialsBytes in Go

# White space, and the invisible characters that come along with copied text.
_PADDING = re.compile(r"^[\s\u200b\u2060\ufeff]+|[\s\u200b\u2060\ufeff]+$")
_PEM_BLOCK = re.compile(r"^-----BEGIN ([A-Z0-9 ]+)-----\n((?:(?!-----).*\n)*)-----END \1-----$", re.MULTILINE)
_JOINED_BLOCKS = re.compile(r"(?<=-----)[ \t\ufeff]*(?=-----BEGIN )")


def trim(text: str) -> str:
    """Strip white space and zero-width characters."""
    return _PADDING.sub("", text)


def _read_bytes(path: Path) -> bytes:
    if not path.is_file():  # a pipe or a device does not tell its size
        with path.open("rb") as stream:
            data = stream.read(_MAX_FILE_BYTES + 1)
        if len(data) <= _MAX_FILE_BYTES:
            return data
    elif path.stat().st_size <= _MAX_FILE_BYTES:
        return path.read_bytes()
    raise ValueError(f"{path} has more than {_MAX_FILE_BYTES >> 20} MiB, the limit for secrets, keys and certificates")


def _read_lines(path: Path) -> list[str]:
    """Return the trimmed lines of a UTF-8 or UTF-16 file. Invalid bytes become U+FFFD."""
    data = _read_bytes(path)
    # Given three bytes, detect_encoding looks only for a byte order mark. Given two or four, it would also guess
    # UTF-16 from NULs, and read the damaged secret b"a\0bc" as other characters.
    encoding = json.detect_encoding(data[:3].ljust(3))
    text = data.decode(encoding, errors="replace")
    return [trim(line) for line in re.split(r"\r\n?|\n", text)]


def _is_damaged(text: str) -> bool:
    return "\0" in text or "\ufffd" in text


def _read_pem(path: Path) -> list[str]:
    """Return the PEM blocks of a file in the strict form that OpenSSL needs."""
    text = _JOINED_BLOCKS.sub("\n", "\n".join(filter(None, _read_lines(path))))
    blocks = []
    for label, body in _PEM_BLOCK.findall(text):
        if _is_damaged(body):
            raise ValueError(f"{path}: a PEM block has a NUL or is not UTF-8: get a new copy of the file")
        headers = "".join(f"{line}\n" for line in body.splitlines() if ":" in line)
        lines = re.findall(".{1,64}", "".join(body[len(headers) :].split()))
        blocks.append(
            "\n".join([f"-----BEGIN {label}-----", *filter(None, [headers]), *lines, f"-----END {label}-----\n"])
        )
    return blocks


@contextlib.contextmanager
def _strict_pem(path: Path) -> Iterator[Path]:
    """Return the file, or a private copy in strict form: the ssl module takes keys from files only."""
    data = "".join(_read_pem(path)).encode()
    if data.rstrip() == _read_bytes(path).replace(b"\r\n", b"\n").rstrip():
        yield path
    elif hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):  # keeps the key off the disk
        with open(os.memfd_create("pem"), "wb", buffering=0) as file:
            file.write(data)
            yield Path(f"/proc/self/fd/{file.fileno()}")
    else:
        with tempfile.TemporaryDirectory() as directory:
            copy = Path(directory, "pem")
            copy.write_bytes(data)
            yield copy


def read_secret(path: Path) -> str:
    """Return the first line that is neither blank nor a comment. No error quotes the file."""
    for number, line in enumerate(_read_lines(path), 1):
        if not line or line.startswith("#"):
            continue
        if _is_damaged(line):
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

    def server(self, verify_mode: ssl.VerifyMode = ssl.CERT_REQUIRED) -> ssl.SSLContext:
        """Build a context for a server that verifies its clients' certificates with the CA."""
        if self.cert is None:
            raise ValueError("a server needs a certificate for TLS: set PCLUSTER_TLS_CERT and PCLUSTER_TLS_KEY")
        context = self._load(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.Purpose.CLIENT_AUTH)
        context.verify_mode = verify_mode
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
            self._load_cas(context)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # an intermediate CA can be the trust anchor
        if self.cert is not None:
            try:
                with _strict_pem(self.cert) as cert, _strict_pem(self.key or self.cert) as key:
                    context.load_cert_chain(cert, key, refuse_passphrase)
            except ssl.SSLError as error:
                raise ValueError(f"{self.cert} and {self.key} are not a certificate and its key, as PEM") from error
        return context

    def _load_cas(self, context: ssl.SSLContext) -> None:
        for path in self._ca_files():
            try:
                blocks = _read_pem(path)
            except ValueError as error:
                if path == self.ca:
                    raise
                log.warning("skipping a damaged file among the CA certificates: %s", error)
                continue
            for block in blocks:
                if block.startswith("-----BEGIN CERTIFICATE-----"):
                    try:
                        context.load_verify_locations(cadata=block)
                    except ssl.SSLError, TypeError:
                        log.warning("skipping a damaged CA certificate in %s", path)
        if not context.cert_store_stats()["x509"]:
            raise ValueError(f"{self.ca} does not hold CA certificates in PEM format")


class Reloading[T]:
    """A callable that returns a value made from files, and makes it again when they have changed.

    The first load raises its error. Later ones log it and keep the previous value, because a
    rotation replaces one file after the other. Threads may race to load; each gets a whole value.
    """

    def __init__(self, load: Callable[[], T], paths: Callable[[], Sequence[Path]]) -> None:
        self._load = load
        self._paths = paths
        self._loaded: tuple[object, T] | None = None
        self._logged_error: str | None = None

    def __call__(self) -> T:
        loaded = self._loaded
        try:
            version = self._version()
            if loaded is None or version != loaded[0]:
                loaded = self._loaded = self._load_one_version(version)
            self._logged_error = None
        except (OSError, ValueError) as error:
            if loaded is None:
                raise
            # The next call tries again, since a repair such as chmod does not change the version.
            if str(error) != self._logged_error:
                self._logged_error = str(error)
                log.warning("keeping the previous credentials: %s", error)
        return loaded[1]

    def _version(self) -> object:
        return [(s.st_ino, s.st_mtime_ns, s.st_size) for s in map(os.stat, self._paths())]

    def _load_one_version(self, version: object) -> tuple[object, T]:
        try:
            return version, self._load()
        except OSError, ValueError:
            # Even an atomic rotation, as that of a mounted secret, can come between the certificate and its key.
            latest = self._version()
            if latest == version:
                raise
        return latest, self._load()
