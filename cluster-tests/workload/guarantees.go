package workload

// Guarantees says what the checker of each workload verifies.
var Guarantees = map[string]string{
	"register":   "Writes and consistent reads are linearizable; no response is older than its reported staleness",
	"set":        "Acknowledged numbers stay; rejected numbers never appear",
	"journal":    "No acknowledged entry is lost; replicas have no gaps",
	"counter":    "Each write is applied once, or never if its response says so",
	"causal":     "Read-your-writes, monotonic reads, writes follow reads",
	"append":     "Strict serializability: no G0, G1, G-single or G2 anomaly, and no violation of real-time order",
	"bank":       "A read sees one revision; the total is constant; no account is overdrawn",
	"longfork":   "Of any two reads, one sees everything that the other sees",
	"deploys":    "A read sees one whole release; a deploy with a revision replaces the release that it has read",
	"locks":      "A lock has one holder, and only it writes; TTLs, lock-delays and LockIndex work as documented",
	"queues":     "No second holder while the first relies on its lock; fencing tokens rise; keys end with their sessions",
	"semaphores": "The holders never exceed the limit; sessions work as documented",
	"watches":    "No change is missed; waiting queries are woken",
	"feeds": "Each change arrives once, in order, with the same ID at every node; a revision ends before the next; " +
		"a range is the state at its revision; compacted history is gone",
	"expiry":     "No key expires early; a renewal keeps the ModifyIndex; all keys are gone in the end",
	"increments": "Each is applied once, in real-time order; results are unique; bounds hold",
	"backups":    "A restore has exactly the writes up to its point in time; a write that waited is in the journal",
	"subsets":    "A transaction appears atomically; a read beyond the subset is rejected; nothing outside it is revealed",
	"sites":      "A remote site serves every local read, also while it is cut off",
	"proxies":    "Through a proxy that is killed, a write is applied once, reads never go back, and a lock has one holder",
	"restores":   "A file holds the state at its index; restores are atomic for readers; later writes survive",
}
