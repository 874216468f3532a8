"""A method and its caller observe the same in every mode, with every client, and in every call on a connection.

``make test`` runs a sample of the modes, and ``make test-modes`` runs all. A new feature gets a probe in mode_probes.py.
"""

import contextlib
import functools
import os
import uuid

import pytest
from mode_clients import CLIENTS
from mode_deployment import MODES, Deployment, Mode
from mode_probes import PROBES
from runtimes import loop_in_thread

SAMPLE = [
    Mode("secrets", "group", "def", "typed", "bare", "threaded"),
    Mode("secrets", "limited", "async", "untyped", "bare", "threaded"),
    Mode("secrets", "nonatomic", "def", "untyped", "intercepted", "threaded"),
    Mode("mtls", "standby", "async", "untyped", "intercepted", "aio"),
    Mode("mtls", "replicated", "async", "typed", "bare", "threaded"),
]


@pytest.fixture(scope="module")
def deployment_with(tmp_path_factory):
    @functools.cache
    def deploy(credentials):
        deployment = stack.enter_context(Deployment(tmp_path_factory.mktemp(credentials), credentials))
        deployment.open()
        return deployment

    with contextlib.ExitStack() as stack:
        yield deploy


def take_turns(probe, users):
    """Run a probe three times for each user. The last turn shows whether the tag of the second has stayed behind."""
    for is_tagged in False, True, False:
        for client in users:
            key = uuid.uuid4().hex
            client.tag = key if is_tagged else ""
            probe.run(client, key)


def wrong_cells(probes, users_by_client):
    for probe in probes:
        for cls in probe.clients:
            try:
                take_turns(probe, users_by_client[cls])
            except (Exception, pytest.fail.Exception) as error:  # noqa: BLE001 (the other cells still run)
                yield f"{probe.run.__name__} with {cls.__name__}: {type(error).__name__}: {error}"


def is_about_other_mode(complaint, mode):
    """A node may notice only now that the object of an earlier test has gone."""
    return any(f" group={other.name} " in complaint for other in MODES if other != mode)


@pytest.mark.parametrize("mode", MODES if os.environ.get("ALL_MODES") else SAMPLE, ids=lambda mode: mode.name)
def test_every_client_observes_the_same(deployment_with, mode, caplog):
    deployment = deployment_with(mode.credentials)
    probes = [probe for probe in PROBES if probe.applies_to(mode)]
    with (
        loop_in_thread() as server_loop,
        loop_in_thread() as client_loop,
        deployment.serving(mode, server_loop),
        contextlib.ExitStack() as stack,
    ):
        earlier_complaints = deployment.complaints()
        caplog.clear()
        users_by_client = {}
        for cls in CLIENTS:
            users_by_client[cls] = [stack.enter_context(cls(mode, user)) for user in ("ann", "joe")]
            for client in users_by_client[cls]:
                client.open(deployment, client_loop)

        wrong = list(wrong_cells([probe for probe in probes if probe.is_healthy], users_by_client))
        wrong += caplog.messages
        wrong += [line for line in deployment.complaints() - earlier_complaints if not is_about_other_mode(line, mode)]
        wrong += wrong_cells([probe for probe in probes if not probe.is_healthy], users_by_client)
    if wrong:
        pytest.fail("\n".join(wrong), pytrace=False)
