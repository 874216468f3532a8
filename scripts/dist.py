"""Builds all files of a release into bin/dist/VERSION. "make dist" runs it.

The usual targets run in a copy of the work tree that has the release's version, so the checkout never changes.
WHEELS selects the platforms of the wheels and archives, and PACKAGES_ARCH those of the packages and images.
"""

import argparse
import gzip
import hashlib
import io
import os
import re
import runpy
import shutil
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]

# These versions are valid both for pip and for Helm.
NUMBER = "(0|[1-9][0-9]*)"
RELEASE = re.compile(rf"v?{NUMBER}\.{NUMBER}\.{NUMBER}(-(alpha|beta|rc)\.{NUMBER})?")

# An archive of the program has these files of a wheel, with these modes.
ARCHIVED = {"pyro-cluster": 0o755, "pyro-cluster.exe": 0o755, "LICENSE": 0o644, "THIRD_PARTY_LICENSES": 0o644}


def git(*args: str) -> str:
    return subprocess.check_output(["git", *args], cwd=ROOT, text=True)


def copy_work_tree(source: Path) -> None:
    """Copy the files that git does not ignore, and share the venv."""
    for name in git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0"):
        # Git still lists a file whose deletion is not staged.
        if (ROOT / name).is_file():
            (source / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, source / name)
    (source / ".venv").symlink_to(ROOT / ".venv")


def set_value(file: Path, prefix: str, value: str) -> None:
    """Replace the rest of the one line that begins with prefix."""
    text, count = re.subn(rf"(?m)^{re.escape(prefix)}.*$", prefix + value, file.read_text("utf-8"))
    if count != 1:
        sys.exit(f"dist: {count} lines of {file.name} begin with {prefix!r}, want one")
    file.write_text(text, "utf-8")


def set_version(source: Path, version: str, image: str) -> None:
    set_value(source / "internal/base/protocol/versions/product.go", "const Product = ", f'"{version}"')
    set_value(source / "python/pyro_cluster/__init__.py", "__version__ = ", f'"{version}"')
    set_value(source / "deploy/k8s/chart/values.yaml", "image: ", image)
    set_value(source / "deploy/k8s/server-chart/values.yaml", "  image: ", image)  # that of the sidecar


def build(source: Path, version: str, architectures: list[str], image: str) -> None:
    """Run the usual targets in the copy. They inherit the variables of "make dist"."""
    make = ["make", "--no-print-directory", "--old-file=venv", f"VERSION={version}"]
    for arch in architectures:
        settings = [f"ARCH={arch}", f"IMAGE={image}", f"IMAGE_ARCHIVE=bin/pyro-cluster-{version}-image-{arch}.tar"]
        subprocess.run([*make, "image", *settings], cwd=source, check=True)
    subprocess.run([*make, "chart", "packages", "wheels"], cwd=source, check=True)


def write_zip(wheel: zipfile.ZipFile, folder: Path) -> None:
    with zipfile.ZipFile(f"{folder}.zip", "w") as archive:
        for member in wheel.infolist():
            name = Path(member.filename).name
            if name in ARCHIVED:
                entry = zipfile.ZipInfo(f"{folder.name}/{name}", member.date_time)
                archive.writestr(entry, wheel.read(member), zipfile.ZIP_DEFLATED)


def write_tar(wheel: zipfile.ZipFile, folder: Path) -> None:
    with gzip.GzipFile(f"{folder}.tar.gz", "w", mtime=0) as file, tarfile.open(fileobj=file, mode="w") as archive:
        for member in wheel.infolist():
            name = Path(member.filename).name
            if name in ARCHIVED:
                entry = tarfile.TarInfo(f"{folder.name}/{name}")
                entry.size = member.file_size
                entry.mode = ARCHIVED[name]
                entry.mtime = int(os.environ["SOURCE_DATE_EPOCH"])
                archive.addfile(entry, io.BytesIO(wheel.read(member)))


def archive_programs(built: Path, version: str) -> None:
    """Write an archive with the program and the licences of each wheel."""
    tags = runpy.run_path(str(ROOT / "python/hatch_build.py"))["PLATFORM_TAGS"]
    for platform, tag in tags.items():
        system, arch = platform.split("/")
        write = write_zip if system == "windows" else write_tar
        for path in built.glob(f"*-{tag}.whl"):
            with zipfile.ZipFile(path) as wheel:
                write(wheel, built / f"pyro-cluster-{version}-{system}-{arch}")


def collect(built: Path, dist: Path) -> None:
    """Replace the folder dist by one with the built files and their checksums."""
    if dist.exists():
        shutil.rmtree(dist)
    dist.mkdir(parents=True)
    for file in built.glob("pyro[-_]cluster*"):
        # GitHub renames an attached file that has a tilde, and SHA256SUMS would no longer name it.
        shutil.move(file, dist / file.name.replace("~", "-"))
    lines = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in sorted(dist.iterdir())]
    (dist / "SHA256SUMS").write_text("".join(lines), "utf-8")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--version", required=True, help="of the release, or its tag")
    parser.add_argument("--repository", required=True, help="name of the image, without a tag")
    task = parser.add_mutually_exclusive_group(required=True)
    task.add_argument("--arch", help="processors of the images, separated by commas")
    task.add_argument("--push-image", action="store_true", help="only build the image, and push it to its repository")
    args = parser.parse_args()
    if not RELEASE.fullmatch(args.version):
        given = repr(args.version) if args.version else "missing"
        sys.exit(f"dist: VERSION is {given}: give that of a release, such as VERSION=1.2.3, v1.2.3 or v1.2.3-rc.1")
    version = args.version.removeprefix("v")
    image = f"{args.repository}:{version}"
    dist = ROOT / "bin/dist" / version

    # The copy has no history from which the targets could take the time of the commit.
    if not os.environ.get("SOURCE_DATE_EPOCH"):
        os.environ["SOURCE_DATE_EPOCH"] = git("log", "-1", "--format=%ct").strip()
    with tempfile.TemporaryDirectory(prefix="pyro-cluster-dist-") as directory:
        source = Path(directory)
        copy_work_tree(source)
        set_version(source, version, image)
        if args.push_image:
            subprocess.run(["make", "push", f"VERSION={version}", f"IMAGE={image}"], cwd=source, check=True)
            return
        build(source, version, args.arch.split(","), image)
        archive_programs(source / "bin", version)
        collect(source / "bin", dist)
    print("The release is in", dist.relative_to(ROOT))


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as error:
        sys.exit(f"dist: failed: {' '.join(error.cmd)}")
