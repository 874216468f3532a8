"""The build hook that compiles the pyro-cluster program into the wheel.

GOOS and GOARCH choose another platform than this machine's, as they do for "go build".
"""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

# The program is static, so it runs with any C library. Go needs macOS 12.
PLATFORM_TAGS = {
    "linux/amd64": "manylinux_2_17_x86_64.musllinux_1_1_x86_64",
    "linux/arm64": "manylinux_2_17_aarch64.musllinux_1_1_aarch64",
    "darwin/amd64": "macosx_12_0_x86_64",
    "darwin/arm64": "macosx_12_0_arm64",
    "windows/amd64": "win_amd64",
    "windows/arm64": "win_arm64",
}

LICENCE_FILE = re.compile(r"(licen[cs]e|copying|notice|patents)([.-].*)?", re.IGNORECASE)


def licences(go: str, root: str, env: dict[str, str]) -> bytes:
    """Return the licences of the Go modules in the program, as internal/release/mkpackages does for the deb."""

    def ask(*args: str) -> list[str]:
        return subprocess.check_output([go, *args], cwd=root, env=env, text=True).splitlines()

    template = "{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}\t{{.Dir}}{{end}}{{end}}"
    modules = dict(line.split("\t") for line in ask("list", "-deps", "-f", template, "./cmd/pyro-cluster") if line)
    version, goroot = ask("env", "GOVERSION", "GOROOT")
    text = b"The program pyro-cluster contains the following modules.\n"
    for module, directory in sorted((modules | {f"std {version}": goroot}).items()):
        files = [
            file for file in sorted(Path(directory).iterdir()) if file.is_file() and LICENCE_FILE.fullmatch(file.name)
        ]
        texts = [file.read_bytes().strip() + b"\n" for file in files]
        if not texts and directory == goroot:  # distributions move it
            texts = [b"BSD-3-Clause: https://go.dev/LICENSE\n"]
        if not texts:
            raise RuntimeError(f"the module {module} has no file LICENSE, COPYING or NOTICE")
        text += f"\n{'-' * 80}\n{module}\n\n".encode() + b"\n".join(texts)
    return text


class ProgramHook(BuildHookInterface[Any]):
    """Adds the program to the wheel's scripts, which installers put on the PATH."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        go = shutil.which("go")
        if go is None:
            raise RuntimeError(
                "Installing pyro-cluster from source needs Go on the PATH: https://go.dev/doc/install. "
                'A wheel from "make wheels" needs none.'
            )
        system, arch = subprocess.check_output([go, "env", "GOOS", "GOARCH"], text=True).split()
        name = "pyro-cluster.exe" if system == "windows" else "pyro-cluster"
        self._output = tempfile.TemporaryDirectory()
        program = os.path.join(self._output.name, name)
        env = {**os.environ, "CGO_ENABLED": "0", "GOWORK": "off"}
        subprocess.run(
            [go, "build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w", "-o", program, "./cmd/pyro-cluster"],
            cwd=self.root,
            env=env,
            check=True,
        )
        build_data["shared_scripts"][program] = name
        notices = Path(self._output.name, "notices")
        notices.write_bytes(licences(go, self.root, env))
        build_data["extra_metadata"][str(notices)] = "THIRD_PARTY_LICENSES"
        build_data["pure_python"] = False
        if tag := PLATFORM_TAGS.get(f"{system}/{arch}"):
            build_data["tag"] = f"py3-none-{tag}"
        else:
            build_data["infer_tag"] = True

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._output.cleanup()
