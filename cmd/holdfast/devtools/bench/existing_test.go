package bench

import (
	"strings"
	"testing"
)

func TestRun_DoesNotOverwriteOtherData(t *testing.T) {
	for _, target := range []Target{Holdfast, Consul, Etcd} {
		for _, value := range []string{"", "paid", "precious", `{"order": 19}`, strings.Repeat("0123abcd", 8)} {
			f := newFake(t, target, nil)
			f.values["bench/0000000019"] = []byte(value)
			cfg := config(target, f.url)
			for _, cfg.Fill = range []bool{true, false} {
				if _, err := Run(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "would overwrite") {
					t.Errorf("%s with the value %q: %v", target, value, err)
				}
			}
			cfg.Mix, cfg.Count = Mix{Get: 1}, 1
			result(t, cfg)
			f.mu.Lock()
			if len(f.news) > 0 {
				t.Errorf("%s with the value %q: %d writes", target, value, len(f.news))
			}
			f.mu.Unlock()
		}
	}
}

func TestRun_OverwritesTheKeysOfAnEarlierRun(t *testing.T) {
	f := newFake(t, Holdfast, nil)
	f.values["bench/notes"] = []byte("not one of its keys")
	cfg := config(Holdfast, f.url)
	cfg.Count = 20
	for _, cfg.Seed = range []uint64{1, 2, 12345, 12345} {
		result(t, cfg)
	}
}
