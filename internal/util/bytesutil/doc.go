// Package bytesutil decodes binary fields, and copies and hashes large values without delaying the
// garbage collector.
package bytesutil
