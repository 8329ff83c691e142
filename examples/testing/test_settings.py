import json, subprocess, time, urllib.request
import pytest

@pytest.fixture
def dev(tmp_path):
    command = ["holdfast", "dev", "--dir", str(tmp_path)]
    with subprocess.Popen([*command, "--http-port", "28500", "--raft-port", "28300"], stdout=subprocess.PIPE, text=True) as cluster:
        assert any("Ctrl-C" in line for line in cluster.stdout)  # the nodes are ready
        yield lambda *args: subprocess.check_output([*command, *args])
        cluster.terminate()

def call(node, path, value=None):
    request = urllib.request.Request(f"{node}/v1/kv/{path}", data=value, method="PUT" if value else "GET")
    with urllib.request.urlopen(request) as response:
        return response.read(), response.headers["X-Holdfast-Staleness"]

def until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.1)

def test_settings_survive_a_cut(dev):
    url = {node["Name"]: node["URL"] for node in json.loads(dev("status", "--json"))}
    read = lambda: call(url["e1"], "config/colour?raw&stale")
    call(url["e1"], "config/colour", b"green")

    dev("cut", "east")
    call(url["n1"], "config/colour", b"blue")
    until(lambda: int(read()[1]) > 1000)  # milliseconds
    assert read()[0] == b"green"

    dev("heal", "east")
    until(lambda: read()[0] == b"blue")
