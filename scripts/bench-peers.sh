#!/bin/sh
# Prints the comparisons of docs/reference/performance.md: tables to standard output, progress to standard error.
# Peers that are not on the PATH are installed into .cache/peers.  "make bench-peers" runs it.
set -eu
cd "$(dirname "$0")/.."
usage='usage: bench-peers.sh [grpc] [python] [etcd] [nats] [postgres] [slow-disk] [restate] [locust] [fleet] [faults]
                      [-rounds 5] [-duration 2s]
       bench-peers.sh slow-disk [-sync-delay 2ms]
       bench-peers.sh fleet [-rounds 1] [-duration 10s] [-sizes 10,100] [-systems etcd,pyro-cluster]
                            [-clients N] [-replace 5] [-restart-cpu PERCENT] [-program bin/pyro-cluster]
       bench-peers.sh faults [-rounds 5] [-duration 10s] [-only light|half|python,long,frozen|...]'
cache=$PWD/.cache/peers
python=${PCLUSTER_PYTHON:-$PWD/.venv/bin/python}
ice_version=3.8.3
restate_version=1.7.12 # the latest for which npm has restatectl
restate_sdk_version=1.5.5
restate=$cache/restate-$restate_version-$restate_sdk_version

fail() { echo "bench-peers.sh: $*" >&2; exit 1; }
have() { command -v "$1" >/dev/null 2>&1; }
with_package() { PYTHONPATH=$PWD/python PCLUSTER_PROGRAM=$PWD/bin/pyro-cluster "$@"; }
# own_venv makes a venv in the cache, unless it has one of the same Python.
own_venv() { [ "$("$cache/$1/bin/python" -V 2>/dev/null)" = "$("$python" -V)" ] || "$python" -m venv --clear "$cache/$1"; }
# isolated runs a command in a network namespace with loopback alone.
isolated() { unshare --map-root-user --net sh -ec 'PATH=$PATH:/usr/sbin:/sbin ip link set lo up; exec "$@"' sh "$@"; }

prepare_grpc() {
    go build -o bin/bench ./loadtest/bench
    go build -o bin/bench-production ./loadtest/bench/production
}
run_grpc() { bin/bench "$@" && bin/bench-production "$@"; }

prepare_python() {
    have "$python" || fail "no $python: run make venv"
    own_venv python
    # Ice has no wheel for Python 3.15, so pip compiles it.
    "$cache/python/bin/pip" install -q --disable-pip-version-check "zeroc-ice==$ice_version" ||
        fail "Ice needs a C++ compiler, OpenSSL and bzip2 (Debian: g++, libssl-dev and libbz2-dev)"
    sed -n 's/^dependencies = //p' pyproject.toml | grep -o '"[^"]*"' |
        xargs "$cache/python/bin/pip" install -q --disable-pip-version-check --upgrade grpcio grpcio-tools numpy
}
run_python() {
    with_package "$cache/python/bin/python" python/bench/peers.py "$@" &&
        with_package "$cache/python/bin/python" python/bench/concurrency.py "$@" &&
        with_package "$cache/python/bin/python" python/bench/arrays.py "$@"
}

prepare_faults() {
    have "$python" || fail "no $python: run make venv"
    own_venv faults
    sed -n 's/^dependencies = //p' pyproject.toml | grep -o '"[^"]*"' |
        xargs "$cache/faults/bin/pip" install -q --disable-pip-version-check --upgrade grpcio
    "$cache/faults/bin/python" -c 'import grpc; print("grpcio", grpc.__version__)'
    go build -o bin/bench-faults ./loadtest/bench/faults
}
run_faults() { with_package bin/bench-faults -python "$cache/faults/bin/python" "$@"; }

# install_etcd builds the version of etcd whose client the benchmarks use.  The packages of Debian and conda-forge are
# years older, and "go install" refuses etcd's module because of its replace directives.
install_etcd() {
    version=$(go list -m -f '{{.Version}}' go.etcd.io/etcd/client/v3)
    PATH=$PATH:$cache/etcd-$version
    have etcd || (
        mkdir -p "$cache/etcd-$version"
        cd "$cache/etcd-$version"
        export GOWORK=off
        [ -f go.mod ] || go mod init peer
        go get "go.etcd.io/etcd/server/v3@$version"
        go build -o etcd go.etcd.io/etcd/server/v3
    )
}

prepare_etcd() {
    install_etcd
    go build -o bin/bench-registry ./loadtest/bench/registry
}
run_etcd() { bin/bench-registry "$@"; }

prepare_fleet() {
    install_etcd
    go build -o bin/bench-fleet ./loadtest/bench/fleet
}
run_fleet() { bin/bench-fleet "$@"; }

prepare_nats() { go build -o bin/bench-topics ./loadtest/bench/topics; }
run_nats() { bin/bench-topics -systems jetstream,pyro-cluster "$@"; }

prepare_postgres() {
    have "$python" || fail "no $python: run make venv"
    postgres=$(scripts/postgres.sh)
}
run_postgres() { with_package "$python" python/bench/banks.py -postgres "$postgres" "$@"; }

prepare_slow_disk() {
    [ "$(uname)" = Linux ] || fail "slow-disk needs Linux"
    go build -o bin/slowsync ./loadtest/bench/slowsync
    prepare_postgres
    prepare_etcd
    prepare_nats
}
run_slow_disk() {
    printf '\nIn the next three tables, each sync takes %s longer.\n' "$sync_delay"
    with_package bin/slowsync "$sync_delay" "$python" python/bench/banks.py -postgres "$postgres" -only-writes "$@" &&
        bin/slowsync "$sync_delay" bin/bench-registry -only-writes "$@" &&
        bin/slowsync "$sync_delay" bin/bench-topics -systems jetstream,pyro-cluster -work P1,P64 "$@"
}

prepare_restate() {
    isolated true || fail "Restate runs only in a network namespace, which needs Linux with unshare, ip and user namespaces"
    have "$python" || fail "no $python: run make venv"
    platform=linux-$(go env GOHOSTARCH | sed s/amd64/x64/)
    packages=$restate/node_modules/@restatedev
    PATH=$PATH:$packages/restate-server-$platform/bin:$packages/restatectl-$platform/bin
    if ! have restate-server || ! have restatectl; then
        have npm || fail "put restate-server and restatectl on the PATH, or npm, with which this script installs them"
        # No install script may run, since this is outside the namespace.
        npm install --prefix "$restate" --ignore-scripts --no-audit --no-fund \
            "@restatedev/restate-server-$platform@$restate_version" "@restatedev/restatectl-$platform@$restate_version"
    fi
    [ -d "$restate/python" ] ||
        "$python" -m pip install -q --disable-pip-version-check --target "$restate/python" "restate-sdk==$restate_sdk_version" hypercorn
    go build -o bin/bench-objects ./loadtest/bench/objects
}
run_restate() { isolated env PYTHONPATH="$PWD/python:$restate/python" bin/bench-objects -python "$python" "$@"; }

prepare_locust() {
    own_venv locust
    sed -n 's/^dependencies = //p' pyproject.toml | grep -o '"[^"]*"' |
        xargs "$cache/locust/bin/pip" install -q --disable-pip-version-check --upgrade locust
}
run_locust() { with_package "$cache/locust/bin/python" python/bench/generators.py "$@"; }

peers='' rounds=5 duration=2s sync_delay=2ms given_flags=''
while [ $# -gt 0 ]; do
    case $1 in
    grpc | python | etcd | nats | postgres | restate | locust | fleet | faults) peers="$peers $1" ;;
    slow-disk) peers="$peers slow_disk" ;;
    -sync-delay)
        [ "${peers##* }" = slow_disk ] || fail "$1 must follow slow-disk; $usage"
        sync_delay=${2:?$usage}; shift ;;
    -rounds | --rounds) rounds=${2:?$usage} given_flags="$given_flags $1 $2"; shift ;;
    -duration | --duration) duration=${2:?$usage} given_flags="$given_flags $1 $2"; shift ;;
    -sizes | -systems | -clients | -replace | -restart-cpu | -program)
        [ "$peers" = ' fleet' ] || fail "$1 must follow fleet, and no other peer; $usage"
        given_flags="$given_flags $1 ${2:?$usage}"; shift ;;
    -only)
        [ "$peers" = ' faults' ] || fail "$1 must follow faults, and no other peer; $usage"
        given_flags="$given_flags $1 ${2:?$usage}"; shift ;;
    -h | --help) echo "$usage"; exit ;;
    *) fail "unknown argument $1; $usage" ;;
    esac
    shift
done
: "${peers:=grpc python etcd nats postgres slow_disk restate locust fleet faults}"
[ -x bin/pyro-cluster ] || fail "no bin/pyro-cluster: run make build"

# Install and compile first, so that nothing else runs during a measurement.
mkdir -p "$cache/data"
for peer in $peers; do
    "prepare_$peer" >&2
done
# /tmp may be in memory, where a sync costs nothing.
export TMPDIR="${TMPDIR:-$cache/data}"
# These would tune some of the systems and not the others.
unset GOGC GOMEMLIMIT GOMAXPROCS GODEBUG
failed=
for peer in $peers; do
    flags="-rounds $rounds -duration $duration"
    # These two need longer rounds, so they have defaults of their own.
    case $peer in fleet | faults) flags=$given_flags ;; esac
    # shellcheck disable=SC2086
    "run_$peer" $flags || failed="$failed $peer"
done
[ -z "$failed" ] || fail "failed:$failed"
