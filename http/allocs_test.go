package http

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/allocs"
)

func TestAllocations(t *testing.T) {
	allocs.Check(t, 500, allocs.Ceilings{
		"BenchmarkGuard/GET":                          3,
		"BenchmarkGuard/PUT":                          6,
		"BenchmarkHandler/GetKey":                     3,
		"BenchmarkHandler/GetKeyStale":                3,
		"BenchmarkHandler/GetKeyRaw":                  3,
		"BenchmarkHandler/PutKey":                     4,
		"BenchmarkHandler/PutKeyCAS":                  4,
		"BenchmarkLoopback/GetKey/fastconn":           6,
		"BenchmarkLoopback/GetKeyStale/fastconn":      6,
		"BenchmarkLoopback/GetKeyConsistent/fastconn": 6,
		"BenchmarkLoopback/PutKey/fastconn":           7,
		"BenchmarkLoopback/GetKey/net-http":           29,
		"BenchmarkLoopback/PutKey/net-http":           30,
	})
}
