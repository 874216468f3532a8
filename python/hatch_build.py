"""The build hook that compiles the pyro-cluster program into the wheel.

GOOS and GOARCH choose another platform than this machine's, as they do for "go build".
"""

import os
import shutil
import subprocess
import tempfile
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
        ldflags = f"-s -w -X main.version={self.metadata.version}"
        subprocess.run(
            [go, "build", "-trimpath", "-buildvcs=false", "-ldflags", ldflags, "-o", program, "./cmd/pyro-cluster"],
            cwd=self.root,
            env={**os.environ, "CGO_ENABLED": "0", "GOWORK": "off"},
            check=True,
        )
        build_data["shared_scripts"][program] = name
        build_data["pure_python"] = False
        if tag := PLATFORM_TAGS.get(f"{system}/{arch}"):
            build_data["tag"] = f"py3-none-{tag}"
        else:
            build_data["infer_tag"] = True

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._output.cleanup()
