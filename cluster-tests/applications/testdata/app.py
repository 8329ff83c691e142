"""Usage: app.py NAME URL

Writes and watches with python-consul, and prints events as appload.Survivor does.
"""
import os
import sys
import threading
import time
from urllib.parse import urlsplit

import consul

name, url = sys.argv[1], urlsplit(sys.argv[2])


def say(line):
    os.write(1, line.encode() + b"\n")


def put(c, _):
    if c.kv.put("app/beat/" + name, b"x") is not True:
        raise ValueError("the write was rejected")
    say("put ok")


def watch(c, index):
    index, entry = c.kv.get("app/config/n", index=index)
    say("watch ok " + entry["Value"].decode())
    return index


def repeat(step):
    c = consul.Consul(url.hostname, url.port, scheme=url.scheme, verify=os.environ["HOLDFAST_CA_FILE"])
    c.http.session.headers["X-Consul-Token"] = os.environ["HOLDFAST_TOKEN"]
    state = None
    while True:
        try:
            state = step(c, state)
        except Exception as e:
            say(f"{step.__name__} error {e!r}")
        time.sleep(0.25)


for step in put, watch:
    threading.Thread(target=repeat, args=(step,)).start()
