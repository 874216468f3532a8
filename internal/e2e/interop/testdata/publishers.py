"""Two stock programs at an event server: publishers.py URI.  Ann may do everything, and joe may publish to prices.* and subscribe to news."""
import queue
import sys
import threading

import Pyro5.api
import Pyro5.errors

from checks import check, equal, raises, run


class Listener:
    def __init__(self):
        self.events = queue.Queue()

    @Pyro5.api.expose
    def event(self, event):
        self.events.put((event["subject"], event["msg"]))


def connect(secret):
    p = Pyro5.api.Proxy(sys.argv[1])
    p._pyroHandshake = secret
    return p


ann, joe = connect("ann:1"), connect("joe:2")
daemon, listener = Pyro5.api.Daemon(host="127.0.0.1"), Listener()
callback = daemon.register(listener)
threading.Thread(target=daemon.requestLoop, daemon=True).start()
while True:
    try:
        ann.topics()
        break
    except Pyro5.errors.ConnectionClosedError:  # it is starting
        pass


@check
def who_may():
    ann.subscribe("prices.>", callback)
    joe.publish("Prices.EUR", 17)
    equal(listener.events.get(timeout=60), ("Prices.EUR", 17))
    joe.subscribe("news", callback)
    ann.publish(["news", "weather"], "sunny")
    equal(listener.events.get(timeout=60), ("news", "sunny"))
    joe.unsubscribe("news", callback)


@check
def who_may_not():
    for method, args, what in [
            ("publish", ("news", 1), "publish:news"),
            ("publish", (["prices.eur", "news"], 1), "publish:news"),
            ("subscribe", ("prices.*", callback), "subscribe:prices.*"),
            ("subscribeMatch", ("news", callback), "subscribe:*"),
            ("unsubscribe", ("prices.>", callback), "subscribe:prices.*"),
            ("create_topic", ("prices.eur",), "register:prices.eur")]:
        raises(PermissionError, "joe may not %s (no rule allows it)" % what, getattr(joe, method), *args)
    equal(listener.events.empty(), True)


@check
def the_connection_stays():
    connection = joe._pyroConnection
    raises(PermissionError, None, joe.publish, "news", 1)
    joe.publish("prices.eur", 18)
    equal(joe._pyroConnection is connection, True)
    equal(listener.events.get(timeout=60), ("prices.eur", 18))


run()
