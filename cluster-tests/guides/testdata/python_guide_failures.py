"""Checks how the modules of examples/python handle the failures that their page does not show.

TestPythonGuide runs this file in the page's directory, while the page's cluster is up.
"""
import os
import subprocess
import unittest
from pathlib import Path
from unittest.mock import patch
from urllib.parse import urlsplit

import consul
import requests

import holdfast
from connect import connect
from lock import LockHeld, LockLost, lock, renew


def with_token(*flags):
    """Returns a context in which the environment has a new token."""
    admin = {**os.environ, "HOLDFAST_TOKEN": Path("holdfast-dev/acl-token").read_text().strip()}
    words = subprocess.check_output(["holdfast", "acl", "token", "create", *flags], env=admin, text=True).split()
    return patch.dict(os.environ, HOLDFAST_TOKEN=words[words.index("Secret") + 1])


def library_alone():
    url = urlsplit(os.environ["HOLDFAST_HTTP_ADDR"])
    return consul.Consul(url.hostname, url.port, os.environ["HOLDFAST_TOKEN"], "https", verify=os.environ["HOLDFAST_CA_FILE"])


class Failures(unittest.TestCase):
    def test_values_and_keys_are_unchanged(self):
        kv = holdfast.Client()
        for value in b"", b"\xff\x00":
            self.assertIs(kv.put("config/a b?#%é", value), True)
            self.assertEqual(kv.get("config/a b?#%é").value, value)

    def test_wrong_path_is_not_a_missing_key(self):
        kv = holdfast.Client(os.environ["HOLDFAST_HTTP_ADDR"] + "/v1")
        self.assertRaisesRegex(holdfast.Error, "^404", kv.get, "config/colour")

    def test_empty_ca_file_still_verifies(self):
        with patch.dict(os.environ, HOLDFAST_CA_FILE=""):
            for kv in holdfast.Client(), connect().kv:
                self.assertRaises(requests.exceptions.SSLError, kv.get, "config/colour")

    def test_forbidden(self):
        for kv, error in (holdfast.Client(), holdfast.Error), (connect().kv, consul.ACLPermissionDenied):
            self.assertRaises(error, kv.get, "payroll/total")
            self.assertRaises(error, kv.put, "payroll/total", b"1")

    def test_forbidden_listing_is_not_empty(self):
        with with_token("--read-prefix", "shops/"):
            self.assertIsNone(library_alone().kv.get("config/", recurse=True)[1])
            self.assertRaises(consul.ACLPermissionDenied, connect().kv.get, "config/", recurse=True)
            self.assertIsNone(connect().kv.get("shops/none/", recurse=True)[1])

    def test_empty_token_is_rejected(self):
        with patch.dict(os.environ, HOLDFAST_TOKEN=""):
            self.assertIsNone(library_alone().kv.get("config/", recurse=True)[1])
            self.assertRaises(ValueError, connect)

    def test_library_alone_returns_json_errors_as_results(self):
        with with_token("--write-prefix", "config/", "--rate-limit", "1"):
            c = library_alone()
        c.http.session.headers["Accept"] = "application/json"
        self.assertTrue(any(isinstance(c.kv.put("config/limited", b"1"), dict) for _ in range(100)))

    def test_rate_limit(self):
        with with_token("--write-prefix", "config/", "--rate-limit", "1"):
            for kv, error, text in (
                (holdfast.Client(), holdfast.Error, "^429"),
                (connect().kv, consul.ConsulException, "^429"),
                (library_alone().kv, ValueError, "Expecting value"),
            ):
                with self.assertRaisesRegex(error, text):
                    for _ in range(100):
                        self.assertIs(kv.put("config/limited", b"1"), True)
                with self.assertRaisesRegex(error, text):
                    for _ in range(100):
                        self.assertNotIn(None, kv.get("config/colour"))

    def test_server_error(self):
        unknown = "00000000-0000-4000-8000-000000000000"
        for kv, error in (holdfast.Client(), holdfast.Error), (connect().kv, consul.ConsulException):
            self.assertRaisesRegex(error, "^500", kv.put, "locks/a", b"", acquire=unknown)

    def test_library_alone_sends_no_token_for_sessions(self):
        self.assertRaises(consul.ACLPermissionDenied, library_alone().session.create)

    def test_library_reports_a_destroyed_session(self):
        sessions = connect().session
        session = sessions.create(ttl=30)
        sessions.destroy(session)
        self.assertRaises(consul.NotFound, sessions.renew, session)

    def test_library_reports_a_key_outside_the_subset(self):
        edge_port = urlsplit(os.environ["HOLDFAST_HTTP_ADDR"]).port + 5  # the edge is the sixth node
        kv = connect(f"https://127.0.0.1:{edge_port}").kv
        self.assertRaisesRegex(consul.ConsulException, "^421", kv.get, "shops/shop-2/hours")

    def test_lock_needs_both_permissions(self):
        for flags in ["--sessions"], ["--write-prefix", "locks/"]:
            with with_token(*flags), self.assertRaisesRegex(holdfast.Error, "^403"), lock(holdfast.Client(), "locks/b"):
                pass

    def test_lock_excludes_others_until_it_is_released(self):
        with with_token("--sessions", "--write-prefix", "locks/"):
            kv = holdfast.Client()
        with lock(kv, "locks/c") as (session, first):
            with self.assertRaises(LockHeld), lock(kv, "locks/c"):
                pass
            renew(kv, "locks/c", session)
        with lock(kv, "locks/c") as (_, second):
            self.assertGreater(second, first)

    def test_lock_is_lost_with_its_key(self):
        kv = holdfast.Client()
        with self.assertRaises(LockLost), lock(kv, "locks/d") as (session, _):
            kv.call("DELETE", "kv/locks/d")
            self.assertRaises(LockLost, renew, kv, "locks/d", session)


unittest.main()
