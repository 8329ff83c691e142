"""Reads, writes and check-and-set."""
import holdfast

kv = holdfast.Client()
print("missing:", kv.get("config/colour").value)
kv.put("config/colour", b"green")
entry = kv.get("config/colour", consistent="")
print("read:", entry.value)

print("first update:", kv.put("config/colour", b"blue", cas=entry.index))
print("second update:", kv.put("config/colour", b"red", cas=entry.index))

try:
    kv.get("payroll/total")
except holdfast.Error as e:
    print("another team's key:", e.code)
