"""Records what the package of a release does, in a directory beside this file that is named after its commit.

    .venv/bin/python python/tests/releases/record.py VERSION

``typed_calls.jsonl`` has the messages and the values of typed calls, and ``states`` has saved states. Record an earlier
release again only to add cases, and check that the existing ones stay as they are.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pyro_cluster as pc
import saved_states
import tapped_calls
import typed_calls
from released import cluster_of, python_path, records


def record_typed_calls(release):
    with (
        cluster_of(release) as nodes,
        pc.connect(nodes.address, timeout=typed_calls.TIMEOUT) as cluster,
        tapped_calls.serving(cluster) as server,
        (records(release) / "typed_calls.jsonl").open("w") as file,
    ):
        for encoding in typed_calls.ENCODINGS:
            with tapped_calls.caller(cluster, server, encoding) as call:
                for case in typed_calls.CASES:
                    try:
                        print(json.dumps({"encoding": encoding, "case": case, **call(case)}), file=file)
                    except (TypeError, pc.PyroError) as error:  # a later release may deliver the value
                        print(f"left out {case} in {encoding}: {error}")


def record_states(release):
    directory = records(release) / "states"
    directory.mkdir(exist_ok=True)
    for kind in saved_states.KINDS:
        for container in saved_states.CONTAINERS:
            (directory / saved_states.file_name(kind, container)).write_bytes(saved_states.save(kind, container))


def main(release):
    package = python_path(release)
    if not Path(pc.__file__).is_relative_to(package):
        again = subprocess.run([sys.executable, *sys.argv], env=os.environ | {"PYTHONPATH": str(package)}, check=False)
        sys.exit(again.returncode)
    records(release).mkdir(exist_ok=True)
    record_typed_calls(release)
    record_states(release)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
