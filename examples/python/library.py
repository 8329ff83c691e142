"""Keys, a blocking query and a lock with python-consul."""
from connect import connect

c = connect()
print("missing:", c.kv.get("config/size")[1])
c.kv.put("config/size", b"small")
index, entry = c.kv.get("config/size", consistency="consistent")
print("first update:", c.kv.put("config/size", b"large", cas=entry["ModifyIndex"]))
print("second update:", c.kv.put("config/size", b"huge", cas=entry["ModifyIndex"]))
index, entry = c.kv.get("config/size", index=index, wait="5s")
print("changed to:", entry["Value"])

session = c.session.create(ttl=30)
try:
    if c.kv.put("locks/import", b"", acquire=session):
        c.session.renew(session)  # Repeat this and the check before each step of the work.
        _, entry = c.kv.get("locks/import", consistency="consistent")
        print("holding the lock:", entry is not None and entry.get("Session") == session)
        c.kv.put("locks/import", b"", release=session)
finally:
    c.session.destroy(session)
