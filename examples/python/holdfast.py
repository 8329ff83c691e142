"""A small client of the HTTP API. It returns None only for a key that does not exist, and False only for a
condition that does not hold. Every failure raises an exception.
"""
import os
from collections import namedtuple
from urllib.parse import quote

import requests

# value is None if the key does not exist. staleness is in seconds, and infinite if it is unknown.
Entry = namedtuple("Entry", "value index staleness")


class Error(requests.HTTPError):
    """An error response. code is Holdfast's error code, or None if the response has none."""

    def __init__(self, response):
        super().__init__(f"{response.status_code} {response.text}", response=response)
        try:
            self.code = response.json()["error"]
        except (ValueError, KeyError, TypeError):
            self.code = response.headers.get("X-Holdfast-Error")


def key_path(key):
    return "kv/" + quote(key, safe="")


class Client:
    def __init__(self, address=None):
        self.address = address or os.environ["HOLDFAST_HTTP_ADDR"].split(",")[0]
        self.ca = os.environ.get("HOLDFAST_CA_FILE") or True  # True selects the default CAs
        self.http = requests.Session()
        self.http.headers["X-Consul-Token"] = os.environ["HOLDFAST_TOKEN"]
        self.http.headers["Accept"] = "application/json"

    def call(self, method, path, timeout=(2, 10), **options):
        r = self.http.request(method, f"{self.address}/v1/{path}", verify=self.ca,
                              timeout=timeout, allow_redirects=False, **options)
        # A 404 without an index comes from a wrong path or a proxy, and says nothing about a key.
        missing = method == "GET" and r.status_code == 404 and "X-Consul-Index" in r.headers
        if r.status_code != 200 and not missing:
            raise Error(r)
        return r

    def get(self, key, timeout=(2, 10), **params):
        r = self.call("GET", key_path(key), timeout, params={"raw": "", **params})
        ms = r.headers["X-Holdfast-Staleness"]
        return Entry(r.content if r.status_code == 200 else None, int(r.headers["X-Consul-Index"]),
                     float("inf") if ms == "unknown" else int(ms) / 1000)

    def put(self, key, value: bytes, **params):
        return self.call("PUT", key_path(key), data=value, params=params).json()
