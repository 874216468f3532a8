"""Which cluster to talk to, and how: from arguments, variables and contexts, as on the command line."""

from __future__ import annotations

import csv
import json
import os
import re
import shutil
import ssl
import subprocess
import sys
import sysconfig
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from ._credentials import SYSTEM_CA, Reloading, TLSFiles, read_secret, trim
from ._duration import parse_duration
from ._mistakes import check_lack_of_tls

DEFAULT_PORT = 9090

_SETTINGS = ("ns", "timeout", "tls-ca", "tls-cert", "tls-key", "tls-common-name", "secret-file")
_ADDRESS = re.compile(r"(?:\[(?P<ipv6>[^\[\]\s]+)\]|(?P<host>[^\[\]\s:;/@\"]+))(?::(?P<port>[0-9]*))?")
_BOOLEANS = dict.fromkeys(("true", "t", "yes", "y", "on", "1"), True) | dict.fromkeys(
    ("false", "f", "no", "n", "off", "0"), False
)


@dataclass(frozen=True)
class Config:
    """The nodes of a cluster, and the credentials for them.

    Call the functions for each new connection: they follow files that are rotated.
    """

    nodes: tuple[tuple[str, int], ...]
    secret: Callable[[], str | None] = lambda: None
    """The handshake value for nodes. Servers of objects must never get it."""
    client_tls: Callable[[], ssl.SSLContext | None] = lambda: None
    """The context for connections to nodes and to servers of objects."""
    server_tls: Callable[[], ssl.SSLContext | None] = lambda: None
    """The context for a server of objects. It requires client certificates."""
    optional_cert_tls: Callable[[], ssl.SSLContext | None] = lambda: None
    """Like ``server_tls``, but a client may present no certificate."""
    timeout: float | None = None
    """Seconds for a call, if a variable or a context sets them."""
    mutual_tls: bool = False
    """Whether the settings name a certificate, its key and a CA."""
    settings: object = field(default_factory=object, repr=False)
    """Equal for configurations that were loaded from the same settings."""


def load(
    address: str | Sequence[str] | None = None,
    *,
    context: str | None = None,
    tls: ssl.SSLContext | None = None,
    secret: str | None = None,
) -> Config:
    """Resolve the configuration. Arguments come first, then variables, then the current context.

    Raises ValueError for a bad setting, and OSError for a file that cannot be read.
    """
    if address is not None and context is not None:
        raise ValueError("address and context exclude each other")
    if address is not None and not all(isinstance(part, str) for part in address):
        raise TypeError(f"address is {address!r}, want 'host:port' or a list of these")
    if tls is not None and not isinstance(tls, ssl.SSLContext):
        raise TypeError(f"tls is {tls!r}, want an ssl.SSLContext such as ssl.create_default_context()")
    if secret is not None and not isinstance(secret, str):
        raise TypeError(f"secret is {type(secret).__name__}, want a string")
    if context is not None:
        settings = _from_context(context)
    else:
        settings = _from_variables()
        if address is not None:
            settings["ns"] = address if isinstance(address, str) else ",".join(address)
        elif not settings["ns"]:
            if _variable("PCLUSTER_CONTEXT") or _has_contexts():
                settings = _from_context(None)
            else:
                settings["ns"] = "localhost"

    mutual_tls = all(settings[name] for name in ("tls-ca", "tls-cert", "tls-key"))
    files = _tls_files(settings) if tls is None or mutual_tls else None
    secret_file = None if secret is not None else _path(settings["secret-file"])
    config = Config(
        nodes=tuple(dict.fromkeys(map(parse_address, _split(settings["ns"])))),
        timeout=_timeout(settings["timeout"]),
        secret=Reloading(lambda: read_secret(secret_file), lambda: [secret_file]) if secret_file else lambda: secret,
        client_tls=Reloading(files.client, files.paths) if files and tls is None else lambda: tls,
        mutual_tls=mutual_tls,
        settings=(frozenset(settings.items()), secret_file, tls, secret),
        server_tls=Reloading(files.server, files.paths) if files else lambda: None,
        optional_cert_tls=Reloading(lambda: files.server(ssl.CERT_OPTIONAL), files.paths) if files else lambda: None,
    )
    # Report bad files now, and not as a failure of the first call.
    has_secret = bool(config.secret())
    has_tls = config.client_tls() is not None
    if has_secret and not has_tls:
        check_lack_of_tls("the secret travels in plain text")
    return config


def parse_address(address: str) -> tuple[str, int]:
    """Split ``host``, ``host:port``, ``[ipv6]:port`` or the URI of a name server."""
    text = trim(address).removeprefix("PYRO:Pyro.NameServer@")
    if text.count(":") > 1 and re.fullmatch(r"[0-9a-fA-F:.]+(%\w+)?", text):
        return text, DEFAULT_PORT
    match = _ADDRESS.fullmatch(text)
    if match is None or not 0 < (port := int(match["port"] or DEFAULT_PORT)) < 65536:
        raise ValueError(f"{address!r} is not the address of a node: want host:port, and commas between addresses")
    return match["ipv6"] or match["host"], port


def _split(text: str) -> list[str]:
    """Split at commas. Items, or several together, may be in double quotes."""
    if '"' in text:
        try:
            text = ",".join(next(csv.reader([trim(text)], strict=True, skipinitialspace=True)))
        except csv.Error as error:
            raise ValueError(f"{text!r} is not a list of nodes: {error}") from None
    return text.split(",")


def _timeout(setting: str) -> float | None:
    seconds = parse_duration(trim(setting))
    if setting and not seconds:
        raise ValueError(f"PCLUSTER_TIMEOUT is {setting!r}: want a positive duration with a unit, such as 500ms or 30s")
    return seconds


def _variable(name: str) -> str:
    return os.environ.get(name, "").rstrip("\r\n")


def boolean_variable(name: str) -> bool:
    """Report whether a variable is on. One that is unset or empty is off."""
    value = _variable(name)
    is_on = _BOOLEANS.get(trim(value).lower() or "false")
    if is_on is None:
        raise ValueError(f"{name} is {value!r}: want true or false (or yes, no, on, off)")
    return is_on


def _from_variables() -> dict[str, str]:
    settings = {name: _variable("PCLUSTER_" + name.upper().replace("-", "_")) for name in _SETTINGS}
    host, port = trim(_variable("PYRO_NS_HOST")), trim(_variable("PYRO_NS_PORT"))
    if (host or port) and not settings["ns"] and not _variable("PCLUSTER_CONTEXT"):
        host = host.strip("[]") or "localhost"
        settings["ns"] = (f"[{host}]" if ":" in host else host) + f":{port or DEFAULT_PORT}"
    return settings


def _has_contexts() -> bool:
    """Look for the file of contexts where Go's ``os.UserConfigDir`` puts it."""
    home = os.environ.get("HOME")
    if sys.platform == "win32":
        directory = os.environ.get("APPDATA")
    elif sys.platform == "darwin":
        directory = home and f"{home}/Library/Application Support"
    else:
        directory = os.environ.get("XDG_CONFIG_HOME") or (home and f"{home}/.config")
    return bool(directory) and os.path.exists(f"{directory}/pyro-cluster/contexts.yaml")


def _from_context(name: str | None) -> dict[str, str]:
    """Ask the program for the settings of a context, or of the current one, with the variables applied.

    The program writes the file of contexts and ships with this package. So the file has one parser,
    and the package needs no YAML library.
    """
    if name == "":
        raise ValueError("the name of the context is empty")
    command = [find_program(), "config", "show", "--output=json", "ns", "list"]
    if name is not None:
        command.append(f"--context={name}")
    result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, encoding="utf-8", check=False)
    if result.returncode != 0:
        raise ValueError(result.stderr.strip())
    return {setting["flag"]: setting["value"] for setting in json.loads(result.stdout)}


def find_program() -> str:
    """Return the path of ``pyro-cluster``: ``PCLUSTER_PROGRAM``, the one installed with the package, or the PATH's."""
    program = (
        _variable("PCLUSTER_PROGRAM")
        or shutil.which("pyro-cluster", path=sysconfig.get_path("scripts"))
        or shutil.which("pyro-cluster")
    )
    if not program:
        raise FileNotFoundError("the program pyro-cluster is not on the PATH, and PCLUSTER_PROGRAM is not set")
    return program


def _path(setting: str) -> Path | None:
    return Path(setting).absolute() if setting else None  # the process may change its directory later


def _tls_files(settings: dict[str, str]) -> TLSFiles | None:
    ca, cert, key = settings["tls-ca"], settings["tls-cert"], settings["tls-key"]
    common_name = _BOOLEANS.get(trim(settings["tls-common-name"]).lower() or "false")
    if common_name is None:
        raise ValueError(f"PCLUSTER_TLS_COMMON_NAME is {settings['tls-common-name']!r}: want true or false")
    if bool(cert) != bool(key):
        raise ValueError("PCLUSTER_TLS_CERT and PCLUSTER_TLS_KEY belong together: set both or neither")
    if not ca:
        if cert or common_name:
            raise ValueError("TLS needs PCLUSTER_TLS_CA, which says whom to trust")
        return None
    return TLSFiles(None if ca == SYSTEM_CA else _path(ca), _path(cert), _path(key), common_name)
