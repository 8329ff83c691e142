package storetest

import "testing"

// Rounds returns the number of rounds of a randomized test, which is n, or a quarter of it under -short.
func Rounds[N int | uint64](n N) N {
	if testing.Short() {
		return (n + 3) / 4
	}
	return n
}

// Sample returns all cases, or every fourth one under -short.
func Sample[T any](cases []T) (some []T) {
	for i, c := range cases {
		if i%4 == 0 || !testing.Short() {
			some = append(some, c)
		}
	}
	return some
}
