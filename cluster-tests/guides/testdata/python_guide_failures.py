"""Checks how examples/python/connect.py handles the failures that its page does not show.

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

from connect import connect


def with_token(*flags):
    """Returns a context in which the environment has a new token."""
    admin = {**os.environ, "HOLDFAST_TOKEN": Path("holdfast-dev/acl-token").read_text().strip()}
    words = subprocess.check_output(["holdfast", "acl", "token", "create", *flags], env=admin, text=True).split()
    return patch.dict(os.environ, HOLDFAST_TOKEN=words[words.index("Secret") + 1])


def library_alone():
    url = urlsplit(os.environ["HOLDFAST_HTTP_ADDR"])
    return consul.Consul(url.hostname, url.port, os.environ["HOLDFAST_TOKEN"], "https", verify=os.environ["HOLDFAST_CA_FILE"])


class Failures(unittest.TestCase):
    def test_empty_ca_file_still_verifies(self):
        with patch.dict(os.environ, HOLDFAST_CA_FILE=""):
            self.assertRaises(requests.exceptions.SSLError, connect().kv.get, "config/size")

    def test_forbidden(self):
        self.assertRaises(consul.ACLPermissionDenied, connect().kv.get, "payroll/total")
        self.assertRaises(consul.ACLPermissionDenied, connect().kv.put, "payroll/total", b"1")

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
                (connect().kv, consul.ConsulException, "^429"),
                (library_alone().kv, ValueError, "Expecting value"),
            ):
                with self.assertRaisesRegex(error, text):
                    for _ in range(100):
                        self.assertIs(kv.put("config/limited", b"1"), True)
                with self.assertRaisesRegex(error, text):
                    for _ in range(100):
                        self.assertNotIn(None, kv.get("config/size"))

    def test_server_error(self):
        unknown = "00000000-0000-4000-8000-000000000000"
        self.assertRaisesRegex(consul.ConsulException, "^500", connect().kv.put, "locks/a", b"", acquire=unknown)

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


unittest.main()
