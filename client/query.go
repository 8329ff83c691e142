package client

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// query is an encoded query string whose parameters are sorted by name. It replaces url.Values,
// whose map would double the memory that a read allocates.
type query string

// param returns a query with one parameter.
func param(name, value string) query { return query(name + "=" + url.QueryEscape(value)) }

// split returns the parameters that sort before and after name, and reports whether q contains
// name.
func (q query) split(name string) (before, after query, found bool) {
	for rest := string(q); rest != ""; {
		one, next, _ := strings.Cut(rest, "&")
		if have, _, _ := strings.Cut(one, "="); have >= name {
			before = q[:max(len(q)-len(rest)-1, 0)]
			if have == name {
				return before, query(next), true
			}
			return before, query(rest), false
		}
		rest = next
	}
	return q, "", false
}

func (q query) and(more query) query {
	if q == "" || more == "" {
		return q + more
	}
	return q + "&" + more
}

func (q query) Has(name string) bool {
	_, _, found := q.split(name)
	return found
}

func (q *query) Set(name, value string) {
	before, after, _ := q.split(name)
	*q = before.and(param(name, value)).and(after)
}

// SetNonEmpty is like Set, but does nothing if value is empty.
func (q *query) SetNonEmpty(name, value string) {
	if value != "" {
		q.Set(name, value)
	}
}

// SetNonZero sets a numeric parameter. It does nothing if n is zero.
func (q *query) SetNonZero(name string, n uint64) {
	if n > 0 {
		q.Set(name, strconv.FormatUint(n, 10))
	}
}

func (q *query) Del(name string) {
	before, after, _ := q.split(name)
	*q = before.and(after)
}

// sortedQuery returns a query string as a query, without changing any parameter.
func sortedQuery(raw string) query {
	if !strings.Contains(raw, "&") {
		return query(raw)
	}
	name := func(parameter string) string { name, _, _ := strings.Cut(parameter, "="); return name }
	parameters := strings.FieldsFunc(raw, func(r rune) bool { return r == '&' })
	slices.SortStableFunc(parameters, func(a, b string) int { return strings.Compare(name(a), name(b)) })
	return query(strings.Join(parameters, "&"))
}

// Get returns the value of a parameter, or "".
func (q query) Get(name string) string {
	values, _ := url.ParseQuery(string(q)) // The node reports an invalid parameter.
	return values.Get(name)
}
