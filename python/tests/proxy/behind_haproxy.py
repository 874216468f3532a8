"""Checks what docs/operate/deploy.md#behind-a-proxy promises, with HAProxy and dnsmasq. "make test-proxy" runs it.

With --profile wan, a repeatable call left a killed server at once, or after 1 s in an active/standby pair. It left a
frozen server after 1 s in a group, 2 to 4 s through the router or in a pair, 5 s in a replicated object, and 11 s in a
session.

The name of this file does not begin with test_, so pytest collects it only if it is named.
"""

import os
import subprocess
import sys

import proxy_trial
import pytest

# Each trial has its own network and resolver. When it ends or is killed, the PID namespace ends all its programs.
NAMESPACES = ["unshare", "--map-root-user", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
TRIAL_TIMEOUT = 180  # seconds

TRIALS = [(fault, service) for fault, details in proxy_trial.FAULTS.items() for service in details.services]


@pytest.mark.parametrize(("fault", "service"), TRIALS)
def test_fault(fault, service, tmp_path):
    env = {name: value for name, value in os.environ.items() if not name.startswith(("PCLUSTER_", "PYRO_"))}
    env["PCLUSTER_PROGRAM"] = os.environ["PCLUSTER_PROGRAM"]
    env["XDG_CONFIG_HOME"] = env["XDG_CACHE_HOME"] = str(tmp_path)
    env["PATH"] += ":/usr/sbin"
    command = [*NAMESPACES, sys.executable, "-u", proxy_trial.__file__, service, fault]
    passed = False
    try:
        passed = subprocess.run(command, cwd=tmp_path, env=env, timeout=TRIAL_TIMEOUT, check=False).returncode == 0
    finally:
        if not passed:
            for log in sorted(tmp_path.glob("*.log")):
                print(f"\n{log.name}:", *log.read_text(errors="replace").splitlines()[-20:], sep="\n", file=sys.stderr)
    assert passed, "the captured output has the broken promises and the logs"
