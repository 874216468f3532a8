"""A stock client that may do some things: rights_client.py NODE prints what becomes of each, a line each."""
import sys

import Pyro5.api
from Pyro5 import protocol, serializers

NODE = sys.argv[1]


def attempt(what, f):
    try:
        print(what, "->", f())
    except Exception as e:
        print(what, "->", type(e).__module__ + "." + type(e).__name__, e)


with Pyro5.api.Proxy("PYRO:Pyro.NameServer@" + NODE) as ns:
    attempt("lookup", lambda: ns.lookup("bank").object)
    attempt("lookup of another", lambda: ns.lookup("vault"))
    attempt("list", lambda: sorted(ns.list()))
    attempt("register", lambda: ns.register("mine", "PYRO:mine@h:1"))
    attempt("register another", lambda: ns.register("bank", "PYRO:evil@h:1"))
    attempt("remove", lambda: ns.remove("mine"))
with Pyro5.api.Proxy("PYRO:bank@" + NODE) as bank:
    attempt("call", lambda: bank.deposit(7))
    attempt("call of another method", lambda: bank.close())
    attempt("call again", lambda: bank.deposit(8))


def send(proxy, serializer, flags, payload):
    """Send a request that Pyro would not write, and return the result."""
    s = serializers.serializers[serializer]
    conn = proxy._pyroConnection
    conn.send(protocol.SendingMessage(protocol.MSG_INVOKE, flags, 1, s.serializer_id, payload).data)
    reply = protocol.recv_stub(conn, [protocol.MSG_RESULT])
    result = s.loads(reply.data)
    if reply.flags & protocol.FLAGS_EXCEPTION:
        raise result
    return result


with Pyro5.api.Proxy("PYRO:bank@" + NODE) as bank:
    bank._pyroBind()
    attempt("two methods in a request", lambda: send(bank, "json", 0,
            b'{"object": "bank", "method": "deposit", "params": [], "kwargs": {}, "method": "close"}'))
    attempt("a batch in the name of another method", lambda: send(bank, "serpent", protocol.FLAGS_BATCH,
            b"# serpent utf-8 python3.2\n('bank','deposit',[('close',(),{})],None)"))


def batch():
    calls = Pyro5.api.BatchProxy(bank)
    calls.deposit(1)
    calls.deposit(2)
    return list(calls())


for Pyro5.config.SERIALIZER in ("serpent", "json", "msgpack"):  # Pyro sends no batches by marshal
    with Pyro5.api.Proxy("PYRO:bank@" + NODE) as bank:
        attempt("a batch by " + Pyro5.config.SERIALIZER, batch)
