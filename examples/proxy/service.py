import json, os, threading, time, urllib.request

def call(method, path, body=None):
    url, headers = f"{os.environ['PROXY']}/v1/{path}", {"X-Consul-Token": os.environ["TOKEN"]}
    try:
        with urllib.request.urlopen(urllib.request.Request(url, body, headers, method=method)) as response:
            yield from map(json.loads, response)
    except urllib.error.HTTPError as error:
        print(error.read().decode(), flush=True)

def lead():
    while True:
        for lock in call("POST", "proxy/lock/locks/leader"):
            if time.time() * 1000 < min(lock["Until"], fresh_as_of + 10_000):
                index = config.get("app/report", {}).get("ModifyIndex", 0)
                for ok in call("PUT", f"kv/app/report?cas={index}", json.dumps(lock).encode()):
                    print("wrote:", ok, flush=True)
        time.sleep(1)

config, fresh_as_of = {}, 0
threading.Thread(target=lead, daemon=True).start()
for line in call("GET", "proxy/follow/app/"):
    config = {key: entry for key, entry in (config | line["Changes"]).items() if entry}
    fresh_as_of = line["FreshAsOf"]
raise SystemExit("the proxy is gone, or has rejected the token")
