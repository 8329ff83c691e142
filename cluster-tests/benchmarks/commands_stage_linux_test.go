package benchmarks

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// inputShape describes the keys of one seed. A larger input has more folders of the same shape.
type inputShape struct {
	seed                        uint64
	perFolder, depth, valueSize int
}

func newInputShape(r *rand.Rand) inputShape {
	return inputShape{seed: r.Uint64(), perFolder: 2 << r.IntN(6), depth: 1 + r.IntN(4), valueSize: 20 + r.IntN(80)}
}

func (s inputShape) String() string {
	return fmt.Sprintf("%d to a folder at depth %d, with values of %d bytes", s.perFolder, s.depth, s.valueSize)
}

// pairs returns n keys without a prefix. Each value is a JSON string.
func (s inputShape) pairs(n int) (all []client.Pair) {
	r := rand.New(rand.NewPCG(s.seed, 0))
	word := func(size int) string {
		b := make([]byte, size)
		for i := range b {
			b[i] = byte('a' + r.IntN(26))
		}
		return string(b)
	}
	var folder string
	for i := range n {
		if i%s.perFolder == 0 {
			folder = fmt.Sprintf("%s%d/", word(3), i)
			for range s.depth - 1 {
				folder += word(3) + "/"
			}
		}
		all = append(all, client.Pair{Key: fmt.Sprint(folder, word(4), i), Value: []byte(`"` + word(s.valueSize-2) + `"`)})
	}
	return all
}

// A stage is a cluster with ACLs, one voter and one edge, on which rows are measured.
type stage struct {
	*harness.Cluster
	api, uplink *countingProxy // in front of the voter's two ports
	admin       *client.Client // bypasses the proxy
	browser     *browser
	pairs       []client.Pair
	vars        map[string]string // the variables of all rows
	trials      int
}

// startStage starts a cluster with the given number of keys under data/, and of policies, tokens and sessions.
func startStage(t *testing.T, b *browser, shape inputShape, keys, crowd int) *stage {
	c := harness.NewClusterWithEdges(t, []harness.Spec{harness.Voters[0], {Name: "till", Site: "shop", Role: command.RoleEdge}}, harness.WithFlags("--acl"))
	voter, edge := c.Nodes[0], c.Nodes[1]
	s := &stage{Cluster: c, api: newCountingProxy(t, voter.HTTP), uplink: newCountingProxy(t, voter.Raft), browser: b, pairs: shape.pairs(keys)}
	voter.Args = append(voter.Args, "--advertise-raft", s.uplink.address)
	edge.Args[slices.Index(edge.Args, voter.Raft)] = s.uplink.address
	c.Start(voter)
	c.WaitReady(voter)
	token, _, err := harness.ClientOf(t, voter).BootstrapACL(t.Context(), "")
	c.Must(err)
	in := filepath.Join(c.Dir, "input")
	s.vars = map[string]string{
		"IN": in, "K": "data/" + s.pairs[0].Key, "URL": "http://" + s.api.address, "EDGE": edge.HTTP, "VOTER": voter.HTTP,
		"HOLDFAST_HTTP_ADDR": s.api.address, "HOLDFAST_TOKEN": token.SecretID, "PATH": in + ":" + os.Getenv("PATH"),
	}
	s.admin = s.dial(t, voter.HTTP)
	s.writeInputs(in)
	s.addCrowd(crowd)
	c.Must(s.importUnder(s.admin, "data/"))
	release := stage{Cluster: c, pairs: s.pairs[:min(1+keys/3, 4000)]}
	c.Must(release.importUnder(s.admin, "release/"))
	_, err = s.admin.SetSitePolicy(t.Context(), command.SitePolicy{Site: edge.Site, Prefixes: []string{"data/", "shop/"}})
	c.Must(err)
	c.Start(edge)
	c.WaitReady(edge)
	return s
}

func (s *stage) dial(t *testing.T, address string) *client.Client {
	c, err := client.New(client.Config{Addresses: []string{address}, Token: s.vars["HOLDFAST_TOKEN"]})
	s.Must(err)
	t.Cleanup(c.Close)
	return c
}

func (s *stage) importUnder(c *client.Client, prefix string) error {
	_, err := c.Import(s.T.Context(), func(yield func(client.Pair, error) bool) {
		for _, p := range s.pairs {
			if !yield(p, nil) {
				return
			}
		}
	}, client.ImportOptions{Prefix: prefix})
	return err
}

// addCrowd creates n policies, each with a token, and n sessions.
func (s *stage) addCrowd(n int) {
	creating, ctx := errgroup.WithContext(s.T.Context())
	creating.SetLimit(16)
	for i := range n {
		creating.Go(func() error {
			name := fmt.Sprint("crowd-", i)
			_, _, err := s.admin.PutPolicy(ctx, client.Policy{Name: name, Rules: `key_prefix "` + name + `/" { policy = "write" }`})
			if err == nil {
				_, _, err = s.admin.PutToken(ctx, client.Token{Description: name, Policies: []client.Link{{Name: name}}})
			}
			if err == nil {
				_, _, err = s.admin.CreateSession(ctx, client.Session{Name: name})
			}
			return err
		})
	}
	s.Must(creating.Wait())
}

// writeInputs writes the files that commandRows describes.
func (s *stage) writeInputs(dir string) {
	write := func(name string, contents []byte) {
		s.Must(os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		s.Must(os.WriteFile(filepath.Join(dir, name), contents, 0o600))
	}
	encode := func(v any) []byte {
		b, err := json.Marshal(v)
		s.Must(err)
		return append(b, '\n')
	}
	var export []byte
	document := map[string]string{}
	for _, p := range s.pairs {
		write("tree/"+p.Key, p.Value)
		export = append(export, encode(p)...)
		document[strings.ReplaceAll(p.Key, "/", "_")] = string(bytes.Trim(p.Value, `"`))
	}
	write("keys.ndjson", export)
	write("document.json", encode(document))
	value := make([]byte, 40*len(s.pairs))
	cryptorand.Read(value)
	write("value", value)
	write("rules.hcl", []byte(`key_prefix "other/" { policy = "write" }`))
	s.Must(os.Symlink(s.Bin, filepath.Join(dir, "holdfast")))

	key, err := ecdsa.GenerateKey(elliptic.P256(), cryptorand.Reader)
	s.Must(err)
	public, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	s.Must(err)
	write("method.json", encode(map[string]any{
		"JWTValidationPubKeys": []string{string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}))},
		"JWTSupportedAlgs":     []string{"ES256"}, "BoundAudiences": []string{"holdfast"}, "BoundIssuer": "bench",
	}))
	part := base64.RawURLEncoding.EncodeToString
	claims := map[string]any{"iss": "bench", "aud": "holdfast", "sub": "job", "exp": time.Now().Add(time.Hour).Unix()}
	signed := part([]byte(`{"alg":"ES256"}`)) + "." + part(encode(claims))
	digest := sha256.Sum256([]byte(signed))
	r, sig, err := ecdsa.Sign(cryptorand.Reader, key, digest[:])
	s.Must(err)
	write("jwt", []byte(signed+"."+part(append(r.FillBytes(make([]byte, 32)), sig.FillBytes(make([]byte, 32))...))))
}
