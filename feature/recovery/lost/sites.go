package lost

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store/datadir"
)

const (
	// parallelSites is the number of nodes that are asked at once.
	parallelSites = 16
	// maxSiteBytes bounds what is fetched from one node. Larger files must be given as locations.
	maxSiteBytes = 64 << 20
)

// siteFile is a set-aside file as a node has sent it.
type siteFile struct {
	name string
	data bytes.Buffer
	err  error
	// recovered is as in command.SetAsideFiles.
	recovered uint64
}

// gatherSites adds the files of the nodes that warn of one.
func (p *Plan) gatherSites(ctx context.Context) error {
	held, cluster, err := p.findSites(ctx)
	if err != nil {
		return err
	}
	for nodes := range slices.Chunk(slices.Sorted(maps.Keys(held)), parallelSites) {
		files, errs := make([][]*siteFile, len(nodes)), make([]error, len(nodes))
		var fetching sync.WaitGroup
		for i, node := range nodes {
			fetching.Go(func() { files[i], errs[i] = p.fetchSite(ctx, node) })
		}
		fetching.Wait()
		for i, node := range nodes {
			if errs[i] != nil {
				p.unread(node, errs[i])
				p.unreached = problem.New("run the command again when it is back, or remove it if it is lost for good",
					"the file of %s was not dismissed: %v", node, errs[i])
			}
			for _, f := range files[i] {
				w := &source{name: node, file: f.name}
				if err := p.addSiteFile(w, f, held[node], cluster); err != nil {
					w.partial = true
					p.unread(node, err)
				}
				p.sites = append(p.sites, w)
			}
		}
	}
	return ctx.Err()
}

// findSites returns the keys that each node with a file holds according to the cluster, and the cluster's short ID. It also sets Fenced.
func (p *Plan) findSites(ctx context.Context) (held map[string]command.Subset, cluster string, err error) {
	health, _, healthErr := p.c.Conditions(ctx)
	sites, _, sitesErr := p.c.Sites(ctx)
	edges, _, edgesErr := p.c.Edges(ctx, client.EdgeFilter{})
	policies, _, policiesErr := p.c.SitePolicies(ctx, client.Consistent())
	_, meta, err := p.c.Keys(ctx, "", "", client.Stale(), client.Limit(1))
	if err = cmp.Or(healthErr, sitesErr, edgesErr, policiesErr, err); err != nil {
		return nil, "", err
	}
	warns := func(node, problem string) bool { // another fault can hide the warning in either place
		return strings.Contains(problem, command.MayHaveLostChanges) ||
			slices.ContainsFunc(health.Conditions, func(c command.Condition) bool { return c.Node == node && condition.ChangesSetAside.Is(c) })
	}
	for _, c := range health.Conditions {
		if condition.FencedNode.Is(c) {
			p.Fenced = append(p.Fenced, c.Subject)
		}
	}
	held = map[string]command.Subset{}
	for _, site := range sites {
		for _, s := range site.Servers {
			if warns(s.Name, s.Problem) {
				held[s.Name] = command.Subset{""}
			}
		}
	}
	for _, e := range edges.Edges {
		if warns(e.Name, e.Problem) {
			held[e.Name] = policies.Select(e.Site, e.Labels).Subset(e.Site)
		}
	}
	return held, command.ShortID(meta.ClusterID()), nil
}

// fetchSite downloads a node's unresolved set-aside files.
func (p *Plan) fetchSite(ctx context.Context, node string) (files []*siteFile, err error) {
	list, _, err := p.c.EdgeSetAside(ctx, node, command.SetAsideRequest{})
	room := uint64(maxSiteBytes)
	for _, file := range list.Files {
		f := &siteFile{name: file.Name, recovered: list.Recovered}
		switch {
		case file.Settled:
			continue
		case strings.HasSuffix(file.Name, datadir.KeptSuffix):
			f.err = fmt.Errorf("%s is a corrupt replica, which you can only search by hand", file.Name)
		case file.Size > room:
			f.err = fmt.Errorf("%s is too large; give a copy as --from", file.Name)
		default:
			room -= file.Size
			if err := Fetch(ctx, p.c, node, file, &f.data); err != nil {
				return files, err
			}
		}
		files = append(files, f)
	}
	return files, err
}

// Fetch copies a node's set-aside file to out.
func Fetch(ctx context.Context, c *client.Client, node string, file command.SetAsideFile, out io.Writer) error {
	for req := (command.SetAsideRequest{File: file.Name}); req.Offset != file.Size; {
		part, _, err := c.EdgeSetAside(ctx, node, req)
		if err != nil {
			return err
		}
		req.Offset += uint64(len(part.Data))
		if len(part.Data) == 0 || req.Offset > file.Size {
			return fmt.Errorf("the node has sent %d bytes instead of %d", req.Offset, file.Size)
		}
		if _, err := out.Write(part.Data); err != nil {
			return err
		}
	}
	return nil
}

// addSiteFile merges as much of a file as its node can be trusted with. The error describes the rest.
func (p *Plan) addSiteFile(w *source, sent *siteFile, held command.Subset, cluster string) error {
	if sent.err != nil {
		return sent.err
	}
	f, err := p.readFile(w.file, &sent.data)
	if err != nil {
		return err
	} else if f.cluster != "" && f.cluster != cluster {
		return fmt.Errorf("%s is from another cluster", w.file)
	}
	offered := len(f.keys)
	maps.DeleteFunc(f.keys, func(name string, _ *Key) bool { return !held.Covers(name) })
	for _, k := range f.keys {
		k.fork = min(k.fork, max(sent.recovered, 1)-1) // a later fork would hide conflicts
	}
	p.merge(w, f.keys)
	if n := offered - len(f.keys); n > 0 {
		return fmt.Errorf("%s has %s that the site does not hold; holdfast nodes collect fetches the file", w.file, units.Plural(n, "key"))
	}
	return f.incomplete
}
