"""Usage: app.py NAME URL [tuned]

Writes and watches with python-consul, and prints events as appload.Survivor does.
"""
import os
import sys
import threading
import time
from functools import partial
from urllib.parse import urlsplit

import consul

name, url, tuned = sys.argv[1], urlsplit(sys.argv[2]), "tuned" in sys.argv[3:]


def say(line):
    os.write(1, line.encode() + b"\n")


def put(c, _):
    if c.kv.put("app/beat/" + name, b"x") is not True:
        raise ValueError("the write was rejected")
    say("put ok")


def watch(c, index):
    index, entry = c.kv.get("app/config/n", index=index, wait="5s" if tuned else None)
    say("watch ok " + entry["Value"].decode())
    return index


def repeat(step):
    c = consul.Consul(url.hostname, url.port, scheme="https", verify=os.environ["HOLDFAST_CA_FILE"])
    http = c.http.session
    http.headers["X-Consul-Token"] = os.environ["HOLDFAST_TOKEN"]
    if tuned:
        http.request = partial(http.request, timeout=(2, 10))
    state = None
    while True:
        try:
            state = step(c, state)
        except Exception as e:
            say(f"{step.__name__} error {e!r}")
        time.sleep(0.25)


for step in put, watch:
    threading.Thread(target=repeat, args=(step,)).start()
