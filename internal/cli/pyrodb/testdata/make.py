"""Makes the databases beside this file, with the name servers of Pyro5 and Pyro4."""
import os
import sqlite3

import Pyro4.naming_storage
import Pyro5.nameserver

here = os.path.dirname(os.path.abspath(__file__))


def fill(path, storage):
    if os.path.exists(path):
        os.remove(path)
    names = storage(path)
    for i in range(150):
        names[f"name{i:03}"] = (f"PYRO:obj{i}@localhost:{7000 + i}", {f"tag{i % 7}", "all"} if i % 3 else set())
    names["largé"] = ("PYRO:" + "x" * 9000 + "@localhost:1", {"y" * 5000})  # longer than a page
    for i in range(0, 150, 10):
        del names[f"name{i:03}"]
    names.close()


fill(os.path.join(here, "pyro5.sqlite"), Pyro5.nameserver.SqlStorage)
fill(os.path.join(here, "pyro4.sqlite"), Pyro4.naming_storage.SqlStorage)

# Pyro4 before it had tags; both migrate such a file when they open it.
path = os.path.join(here, "untagged.sqlite")
if os.path.exists(path):
    os.remove(path)
with sqlite3.connect(path) as db:
    db.execute("CREATE TABLE pyro_names(name nvarchar PRIMARY KEY NOT NULL, uri nvarchar NOT NULL)")
    db.execute("INSERT INTO pyro_names(name, uri) VALUES ('a', 'PYRO:a@localhost:1')")
