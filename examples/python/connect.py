"""Connects python-consul so that it sends its token safely, and raises an exception for every failure."""
import os
from urllib.parse import urlsplit

import consul


def check(r, **_):
    """Raises an exception for the responses that the library would misread."""
    if r.headers.get("X-Consul-Results-Filtered-By-ACLs") == "true":
        raise consul.ACLPermissionDenied("the token may not read the whole listing")
    if r.status_code == 404 and ("X-Consul-Index" in r.headers or "/v1/session/renew/" in r.url):
        return  # a missing key or session
    if r.status_code not in (200, 400, 401, 403):
        raise consul.ConsulException(f"{r.status_code} {r.text}")


def connect(address=None):
    if not os.environ.get("HOLDFAST_TOKEN"):  # without a token, a forbidden listing looks empty
        raise ValueError("HOLDFAST_TOKEN is empty")
    url = urlsplit(address or os.environ["HOLDFAST_HTTP_ADDR"].split(",")[0])
    c = consul.Consul(url.hostname, url.port, scheme=url.scheme,
                      verify=os.environ.get("HOLDFAST_CA_FILE") or True)
    http = c.http.session
    http.headers["X-Consul-Token"] = os.environ["HOLDFAST_TOKEN"]
    http.hooks["response"].append(check)
    return c
