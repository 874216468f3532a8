"""A stock Pyro5 program with a callback for a durable topic.

usage: durable_subscriber.py NODE TOPIC NAME

It subscribes, prints "subscribed", and writes a JSON line for each event to file descriptor 3.
"""
import json
import os
import sys

import Pyro5.api


@Pyro5.api.expose
class Subscriber:
    def __init__(self):
        self.out = os.fdopen(3, "w", buffering=1)

    def event(self, event):
        self.out.write(json.dumps({"number": event["number"], "value": event["msg"]}) + "\n")


def main():
    node, topic, name = sys.argv[1:4]
    with Pyro5.api.Daemon(host="127.0.0.1") as daemon, Pyro5.api.Proxy("PYRO:Pyro.EventService@" + node) as service:
        subscriber = Subscriber()
        daemon.register(subscriber)
        service.subscribe_durable(topic, name, subscriber, start="first")
        print("subscribed", flush=True)
        daemon.requestLoop()


main()
