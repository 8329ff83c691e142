// Package bytesutil encodes and decodes fields, and copies and hashes large values without delaying
// the garbage collector.
package bytesutil
