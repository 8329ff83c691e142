package command

import (
	"regexp"
	"strings"
)

// CheckSemaphoreIdle returns ErrKeyLocked if key lists the holders of a semaphore that has a contender.
func CheckSemaphoreIdle(v View, key string) error {
	prefix, ok := strings.CutSuffix(key, SemaphoreSuffix)
	if !ok {
		return nil
	}
	inUse := false
	err := v.Scan(prefix+"/", "", func(rec Record) bool {
		inUse = rec.Semaphore() == key
		return !inUse
	})
	if inUse {
		return ErrKeyLocked.With("%q lists the holders of a semaphore that is in use", key)
	}
	return err
}

// OmitsRetainedHolder reports whether list, as the value of key, names holders of a semaphore but omits a
// contender whose place is kept after a delete or a revocation. A check-and-set cannot add holders in that way.
func OmitsRetainedHolder(v View, key string, list []byte) (omits bool, err error) {
	prefix, ok := strings.CutSuffix(key, SemaphoreSuffix)
	if !ok || !uuidPattern.Match(list) {
		return false, nil
	}
	err = v.RetainedLocks(prefix+"/", func(contender, session string) bool {
		omits = contender == prefix+"/"+session && !strings.Contains(string(list), session)
		return !omits
	})
	return omits, err
}

// uuidPattern matches the ID of a session.
var uuidPattern = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)

// SessionsIn returns the session IDs in a list of holders, whose format differs between clients.
func SessionsIn(list []byte) []string { return uuidPattern.FindAllString(string(list), -1) }

// IsContenderKey reports whether key has the form PREFIX/SESSION.
func IsContenderKey(key string) bool {
	name := key[strings.LastIndexByte(key, '/')+1:]
	return name != "" && uuidPattern.FindString(name) == name
}

// ConsulLockFlags are the flags that Consul's lock clients require of a key. They refuse to lock a
// key with other flags, so writing the value of a lock preserves these.
const ConsulLockFlags = 0x2ddccbc058a50c18

// ConsulSemaphoreFlags mark the keys of Consul's own semaphore clients, which leave the list of holders before
// they delete their key. Other clients may give up their place by the delete alone.
const ConsulSemaphoreFlags = 0xe0f69a2baa414de0
