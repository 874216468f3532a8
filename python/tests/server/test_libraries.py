"""What counts as a library, and that a server exposes no method that it inherits from one."""

import collections
import configparser
import json
import os
import subprocess
import sys
import threading

import pydantic
import Pyro5.api
import Pyro5.nameserver
import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalReplica


class Colours:
    def colour(self):
        return "blue"


class Settings(Colours, configparser.RawConfigParser):
    def sections(self):
        return super().sections()


class Counts(collections.UserDict):
    def add(self, key):
        self[key] = self.get(key, 0) + 1
        return self[key]


def exposed(server):
    with Pyro5.api.Proxy(server.uri) as stock:
        stock._pyroBind()
        return stock._pyroMethods | stock._pyroAttrs


def test_members_that_are_inherited_from_a_library_are_not_exposed(cluster, shared_cluster):
    with pc.Server("libraries.settings", Settings(), cluster=shared_cluster.address) as server:
        assert exposed(server) == {"colour", "sections"}
        with pytest.raises(AttributeError, match="override it"):
            cluster.proxy(server.uri).read("private.ini")
        advice = "'read' is inherited from the library class configparser.RawConfigParser.*override it in Settings"
        with Pyro5.api.Proxy(server.uri) as stock, pytest.raises(AttributeError, match=advice):
            stock._pyroInvoke("read", ["private.ini"], {})


def test_a_proxy_does_not_imitate_an_inherited_container_method(shared_cluster):
    class Prices(collections.UserDict):
        def __getitem__(self, key):
            return self.data[key]

    with (
        pc.connect(shared_cluster.address, timeout=60) as cluster,
        pc.Server("libraries.prices", Prices({0: 1}), cluster=cluster) as server,
        Pyro5.api.Proxy(server.uri) as stock,
    ):
        for proxy in cluster.proxy(server.uri), stock:
            assert proxy[0] == 1
            with pytest.raises(TypeError, match="override it"):
                _ = 0 in proxy
            with pytest.raises(TypeError, match="override it"):
                next(iter(proxy))


def test_the_methods_of_a_built_in_class_stay_exposed():
    with LocalReplica(collections.Counter(tea=2)) as replica:
        assert (replica.proxy().get("tea"), replica.proxy().total()) == (2, 2)


def test_a_class_with_expose_keeps_its_rule(shared_cluster):
    class Names(Pyro5.nameserver.NameServer):
        def unmarked(self): ...

    with pc.Server("libraries.exposed", Names(), cluster=shared_cluster.address) as server:
        assert exposed(server) & {"lookup", "unmarked"} == {"lookup"}


def test_a_class_with_only_inherited_members_is_refused():
    class Bare(collections.UserDict): ...

    with pytest.raises(TypeError, match="no public methods of its own: 'clear' is inherited"):
        pc.Server("libraries.bare", Bare())


def test_a_state_loads_although_fewer_methods_are_exposed(tmp_path):
    with LocalReplica(Counts(), own_packages=["collections"]) as replica:
        replica.proxy().update({"tea": 1})
        replica.save(tmp_path / "state")
    with LocalReplica(Counts(), tmp_path / "state") as replica:
        assert replica.proxy().add("tea") == 2
        with pytest.raises(AttributeError, match="override it"):
            replica.proxy().clear()


def test_a_group_admits_a_member_that_exposes_fewer_methods(shared_cluster):
    with (
        pc.Server("libraries.counts", Counts(), cluster=shared_cluster.address, own_packages=["collections"]) as old,
        pc.Server("libraries.counts", Counts(), cluster=shared_cluster.address) as new,
    ):
        assert exposed(old) > exposed(new) == {"add"}


def test_the_hints_of_a_library_do_not_matter_to_a_typed_class(shared_cluster):
    class Base:
        def wait(self, event: threading.Event) -> None: ...

    Base.__module__ = "pydantic"

    @pc.typed
    class Model(Base, pydantic.BaseModel):
        def double(self, number: int) -> int:
            return 2 * number

    with (
        pc.connect(shared_cluster.address, timeout=60) as cluster,
        pc.Server("libraries.model", Model(), cluster=cluster) as server,
    ):
        assert exposed(server) == {"double"}
        assert cluster.proxy(server.uri, Model).double(2) == 4


@pytest.mark.parametrize(("names", "error"), [("acme", TypeError), ([os], TypeError), (["acme-common"], ValueError)])
def test_wrong_own_packages_are_refused(names, error):
    with pytest.raises(error, match="own_packages"):
        pc.Server("libraries.wrong", Colours(), own_packages=names)


PROBE = """
import json, sys
from pyro_cluster.testing import LocalReplica
from {base} import Base

class Shop(Base):
    def own(self): ...

def main():
    with LocalReplica(Shop(), own_packages=sys.argv[1:], allow=["{base}"]) as replica:
        try:
            print(json.dumps(replica.proxy().inherited()))
        except AttributeError:
            print("false")

if __name__ == "__main__":
    main()
"""
SITE = "site-packages"


@pytest.mark.parametrize(
    ("served", "base", "distributions", "start", "own_packages", "is_exposed"),
    [
        pytest.param("app/shop.py", "app/base.py", {}, "script", [], True, id="beside the script"),
        pytest.param("app/shop.py", "app/mailbox.py", {}, "script", [], True, id="named like a standard module"),
        pytest.param("app/shop.py", "shared/base.py", {}, "script", [], True, id="on the path"),
        pytest.param("app/shop.py", f"{SITE}/lib/base.py", {}, "script", [], False, id="installed"),
        pytest.param("app/shop.py", f"{SITE}/lib/base.py", {}, "script", ["lib"], True, id="named as own"),
        pytest.param("app/shop.py", f"{SITE}/lib/base.py", {}, "script", ["li"], False, id="another name"),
        pytest.param("app/shop.py", "app/lib/base.py", {"lib": [1]}, "script", [], False, id="pip install --target"),
        pytest.param(f"{SITE}/lib/shop.py", f"{SITE}/lib/base.py", {}, "import", [], True, id="the same package"),
        pytest.param(f"{SITE}/lib/shop.py", f"{SITE}/lib/base.py", {}, "-m", [], True, id="python -m"),
        pytest.param(f"{SITE}/shop.py", f"{SITE}/lib/base.py", {"x": [0, 1]}, "-m", [], True, id="one distribution"),
        pytest.param(f"{SITE}/shop.py", f"{SITE}/base.py", {"x": [0], "y": [1]}, "import", [], False, id="two"),
        pytest.param(f"{SITE}/ns/shop.py", f"{SITE}/ns/base.py", {"x": [0, 1]}, "import", [], True, id="namespace"),
        pytest.param(
            f"{SITE}/ns/shop.py", f"{SITE}/ns/base.py", {"x": [0], "y": [1]}, "import", [], False, id="shared namespace"
        ),
        pytest.param("app/shop.py", "shared/lib/base.py", {"x": "shared"}, "script", [], False, id="editable library"),
        pytest.param("app/shop.py", "shared/lib/base.py", {"x": "."}, "script", [], True, id="editable application"),
    ],
)
def test_what_counts_as_a_library(tmp_path, served, base, distributions, start, own_packages, is_exposed):
    """A distribution has the indexes of its files among ``served`` and ``base``, or is an editable directory."""

    def write(name, text):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)

    def module(name):
        return ".".join(name.removesuffix(".py").split("/")[1:])

    root = base.partition("/")[0]
    write(served, PROBE.format(base=module(base)))
    write(base, "class Base:\n    def inherited(self): return True")
    write(f"{root}/lib/__init__.py", "")
    for name, content in distributions.items():
        if isinstance(content, str):
            origin = {"url": (tmp_path / content).as_uri(), "dir_info": {"editable": True}}
            write(f"{SITE}/{name}-1.dist-info/direct_url.json", json.dumps(origin))
        else:
            files = [(served, base)[index].partition("/")[2] for index in content]
            files += ["lib/__init__.py"] if 1 in content else []
            write(f"{root}/{name}-1.dist-info/RECORD", "".join(f"{file},,\n" for file in files))

    args = {
        "script": [served],
        "-m": ["-m", module(served)],
        "import": ["-c", f"import {module(served)} as m; m.main()"],
    }
    path = os.pathsep.join([str(tmp_path / SITE), str(tmp_path / "shared"), os.environ["PYTHONPATH"]])
    command = [sys.executable, *args[start], *own_packages]
    output = subprocess.check_output(command, cwd=tmp_path, env=os.environ | {"PYTHONPATH": path}, timeout=60)
    assert json.loads(output) is is_exposed
