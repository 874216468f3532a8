#!/bin/sh
# Fills .cache/windows for scripts/wine.sh: a Python for Windows, Wine's prefix, and this checkout's Go programs.
# It needs micromamba, .venv, Wine and a linker for Windows.
set -eu
cd "$(dirname "$0")/.."
kit=$PWD/.cache/windows
python=$(cat .python-version)

fail() {
    echo "wine-setup.sh: $*" >&2
    exit 1
}

install_python() {
    micromamba create --quiet --yes --root-prefix "$kit/mamba" --prefix "$kit/python" --platform win-64 \
        --override-channels --channel conda-forge "python=$python" ||
        fail "micromamba could not install Python $python for Windows from conda-forge"
    # "lib" would hide "Lib".  Wine 8 crashes in _wmi, and the module platform does without it.
    rm -rf "$kit/mamba" "$kit/python/lib" "$kit/python/bin" "$kit/python/DLLs/_wmi.pyd"
    site=$kit/python/Lib/site-packages
    # pip reads markers as on Linux, so it does not know that pytest needs colorama.
    # shellcheck disable=SC2086
    .venv/bin/pip install -q --disable-pip-version-check --no-compile --no-warn-conflicts --target "$site" \
        --only-binary :all: --platform win_amd64 --python-version "$python" $requirements colorama
    echo "Z:$PWD/python" >"$site/pyro_cluster.pth"
}

make_prefix() {
    # shellcheck disable=SC2016
    scripts/wine.sh sh -c '"$WINE" winecfg -v win10'
    # Go and Rust need ProcessPrng, which Wine 8 has only under its older name.  This DLL forwards it.
    dll=$kit/prefix/drive_c/windows/system32/bcryptprimitives.dll
    if [ ! -e "$dll" ]; then
        printf 'LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >"$kit/random.def"
        x86_64-w64-mingw32-as /dev/null -o "$kit/empty.o"
        x86_64-w64-mingw32-ld --shared -e 0 -o "$dll" "$kit/empty.o" "$kit/random.def"
    fi
}

# build NAME PACKAGE GO-COMMAND... puts NAME.exe beside Python, which is on the PATH under Wine.
build() {
    name=$1 package=$2
    shift 2
    GOOS=windows GOARCH=amd64 go "$@" -buildvcs=false -o "$kit/$name.exe" "$package"
    .venv/bin/python scripts/wine_patch.py "$kit/$name.exe" "$kit/python/$name.exe"
}

[ "$(uname -sm)" = "Linux x86_64" ] || fail "the tests under Wine need Linux on amd64"
if [ ! -x /usr/lib/wine/wine64 ] || ! command -v x86_64-w64-mingw32-ld >/dev/null; then
    scripts/need-packages.sh wine wine64 binutils-mingw-w64-x86-64
fi

# Both systems get the same versions.
requirements=$(.venv/bin/pip freeze | grep -iE '^(Pyro5|serpent|msgpack|msgspec|prometheus.client|pydantic|pytest|hypothesis)==')
want=$(echo "$PWD $python $requirements" | cat - scripts/wine-setup.sh | cksum)
if [ "$(cat "$kit/made-from" 2>/dev/null || true)" != "$want" ]; then
    command -v micromamba >/dev/null || fail "put micromamba on the PATH: it installs Python for Windows"
    rm -rf "$kit"
    install_python
    make_prefix
    echo "$want" >"$kit/made-from"
fi
build pyro-cluster ./cmd/pyro-cluster build
build core-test ./core test -c -vet=off
build sockerr-test ./internal/base/sys/sockerr test -c -vet=off
