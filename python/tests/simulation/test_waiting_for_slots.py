"""The warning that tells a program why its calls wait in the client."""

from scripted_group import in_group


def warnings_after_load(group, caplog, rate):
    group.seconds[0] = 1.0
    proxy = group.proxy()
    results = group.load(proxy.plain, rate=rate, seconds=3)
    assert {result for result, _ in results} == {0}
    return [message for message in caplog.messages if "max_connections" in message]


@in_group(members=1)
def test_long_waits_under_the_default_limit_cause_one_warning(group, caplog):
    (warning,) = warnings_after_load(group, caplog, rate=130)
    assert "only 64 calls in flight" in warning
    assert "multiplex" not in warning  # A client with threads lacks that option.


@in_group(members=1)
def test_short_waits_cause_no_warning(group, caplog):
    assert not warnings_after_load(group, caplog, rate=70)


@in_group(members=1, max_connections=64)
def test_an_explicit_limit_causes_no_warning(group, caplog):
    assert not warnings_after_load(group, caplog, rate=130)
