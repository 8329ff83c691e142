/* property declares a name, and check asserts a condition under that name, which Spin prints if it fails. */
#define property(name) bool name = true
#define check(name, holds) name = (holds); assert(name)

/* reachable marks a situation that the search must reach. The verifier reports it once. */
#define reachable(condition, what) \
	if :: (condition) -> c_code { static int seen; if (!seen) puts("reached: " what); seen = 1; } :: else fi

/* reachableIn marks a situation that the search with the named bounds must reach. */
#define reachableIn(bounds, condition, what) reachable(bounds && (condition), what)

#define min(a, b) ((a) < (b) -> (a) : (b))
#define max(a, b) ((a) > (b) -> (a) : (b))
