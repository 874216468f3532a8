import subprocess
import sys

# It ends when the stack of its thread is in the log, or after a minute.
SLOW_TEST = """
import pathlib, time

def test_slow():
    deadline = time.monotonic() + 60
    while "in pytest_runtestloop" not in pathlib.Path("log").read_text():
        assert time.monotonic() < deadline
        time.sleep(0.01)
"""


def test_slow_test_has_its_stack_printed_and_keeps_running(tmp_path):
    (tmp_path / "test_it.py").write_text(SLOW_TEST)
    log = tmp_path / "log"
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-p", "stack_timer", "--stacks-after=0.1"]
    with log.open("w") as stderr:
        subprocess.run(command, cwd=tmp_path, stderr=stderr, check=True)
    assert "test_it.py::test_slow has run for 0.1 s" in log.read_text()
