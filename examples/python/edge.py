"""Reads at an edge whose site is cut off."""
import holdfast

edge = holdfast.Client("https://127.0.0.1:8605")
entry = edge.get("config/colour")
print(entry.value, f"is at most {entry.staleness} s old")
print("missing:", edge.get("shops/shop-1/hours").value)

try:
    edge.get("shops/shop-2/hours")
except holdfast.Error as e:
    print("another shop's key:", e.code)

try:
    print("fresh:", edge.get("config/colour", max_stale="1s").value)
except holdfast.Error as e:
    print("not fresh:", e.code)
