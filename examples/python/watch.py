"""Waits for changes of a key with blocking queries."""
import holdfast


def values(kv, key):
    """Yields the key's value, and then its latest value after each change."""
    entry = kv.get(key)
    yield entry.value
    while True:
        previous, entry = entry, kv.get(key, index=entry.index, wait="5s")
        if entry.value != previous.value:
            yield entry.value


for value in values(holdfast.Client(), "config/colour"):
    print(value, flush=True)
    if value == b"yellow":
        break
