"""Holds a lock while it works in steps, and stops when it has lost the lock."""
from contextlib import contextmanager, suppress

import requests

import holdfast


class LockHeld(Exception):
    pass


class LockLost(Exception):
    pass


@contextmanager
def lock(kv, key):
    """Acquires the lock without waiting, and yields its session and its fencing token."""
    session = kv.call("PUT", "session/create", json={"TTL": "30s"}).json()["ID"]
    try:
        r = kv.call("PUT", holdfast.key_path(key), params={"acquire": session})
        if not r.json():
            raise LockHeld(key)
        yield session, int(r.headers["X-Consul-Index"])
        if not kv.put(key, b"", release=session):
            raise LockLost(key)
    finally:
        with suppress(requests.RequestException):  # the session then expires by itself
            kv.call("PUT", f"session/destroy/{session}")


def renew(kv, key, session):
    """Renews the session, and raises LockLost unless the cluster confirms that it holds the lock."""
    check = {"KV": {"Verb": "check-session", "Key": key, "Session": session}}
    try:
        kv.call("PUT", f"session/renew/{session}")
        kv.call("PUT", "txn?consistent", json=[check])
    except requests.RequestException as e:
        raise LockLost(key) from e


if __name__ == "__main__":
    kv = holdfast.Client()
    try:
        with lock(kv, "locks/report") as (session, fence):
            for step in 1, 2, 3:
                renew(kv, "locks/report", session)
                print("step", step, "with fencing token", fence)
                if step == 2:  # Simulate an operator who takes the lock away.
                    kv.call("PUT", f"session/revoke/{session}")
    except LockLost as e:
        print("stopped after losing", e)
