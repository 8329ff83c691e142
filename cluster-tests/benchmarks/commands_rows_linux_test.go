package benchmarks

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

var (
	oneRead    = &job{name: "get", baseline: viaHTTP("GET", "/v1/kv/$K", "")}
	oneWrite   = &job{name: "put", baseline: viaHTTP("PUT", "/v1/kv/${T}k", "v")}
	onePage    = &job{name: "empty folder", baseline: viaUI("keys/$T", "No keys here")}
	allReads   = &job{name: "export", perKey: true, baseline: viaHTTP("GET", "/v1/bulk/data/", "")}
	allWrites  = &job{name: "import", perKey: true, baseline: viaHTTP("PUT", "/v1/bulk/$T", "@$IN/keys.ndjson")}
	edgeWrites = &job{name: "import", perKey: true, rampsUp: true, baseline: allWrites.baseline.onEdge()}
	longJob    = &job{name: "import", perKey: true, polls: true, baseline: allWrites.baseline}
	newFiles   = &job{name: "cp -r", perKey: true, baseline: program("", "cp -r $IN/tree dir")}
	sameFiles  = &job{name: "rsync -rc", perKey: true, baseline: program("", "rsync -rc $IN/tree/ dir").after("cp -r $IN/tree dir")}
	wholeCrowd = &job{name: "session list", perCrowd: true, baseline: viaHTTP("GET", "/v1/session/list", "")}
	allTokens  = &job{name: "token list", perCrowd: true, baseline: viaHTTP("GET", "/v1/acl/tokens", "")}
	wholeStore = &job{name: "snapshot", perKey: true, perCrowd: true, baseline: viaHTTP("GET", "/v1/snapshot", "")}
)

// Steps of setups.
const (
	aKey      = "holdfast kv put ${T}k 1"
	allKeys   = "holdfast kv cp --recurse data/ ${T}a/"
	aSession  = "holdfast session create --ttl 1m >id"
	aPolicy   = "holdfast acl policy put $N $IN/rules.hcl"
	aToken    = aPolicy + ` && holdfast acl token create --policy $N | awk '$1 == "Accessor" { print $2 }' >id`
	aSchema   = "holdfast schema set $T --format json"
	aMethod   = "holdfast acl auth-method create $N $IN/method.json && " + aPolicy
	aRule     = aMethod + " && holdfast acl binding-rule create --method $N --bind-type policy --bind-name $N"
	aBackup   = "holdfast backup set --to $IN/backup --wait 1m"
	aRollout  = "rollout start --id $N --from release/ --to shop/{site}/$T --sites shop --waves 100% --detach"
	aDataDir  = "restore --from file --data-dir data --node n1 --site home"
	noJob     = "holdfast copy jobs end $N --yes"
	noRollout = "holdfast rollout rollback $N && holdfast rollout delete $N --yes"
	// aSlip deletes a copy of all keys after the revision in the file rev.
	aSlip = allKeys + ` && holdfast kv put ${T}k 1 --json | tr -dc 0-9 >rev && holdfast kv delete --recurse ${T}a/`
)

// commandRows are measured in this order. A row runs in an empty directory, with these variables:
//
//	$K    one of the input's keys, which are stored under data/; release/ has as many of them as suit a rollout
//	$T    an unused prefix, and $N an unused name
//	$IN   a directory with the input as tree/, keys.ndjson and document.json, and a value that grows with it
var commandRows = []commandRow{
	{"kv get", oneRead, viaCLI("kv get $K")},
	{"kv get", oneRead, viaCLI("kv get $K").onEdge()},
	{"get", oneRead, viaHTTP("GET", "/v1/kv/$K?consistent", "")},
	{"Get", oneRead, viaGo(func(r *trial, c *client.Client) error { return last(c.Get(r.ctx, r.vars["K"])) })},
	{"key", onePage, viaUI("key/$K", "History")},
	{"kv put", oneWrite, viaCLI("kv put ${T}k v")},
	{"kv put", oneWrite, viaCLI("kv put ${T}k v").onEdge()},
	{"put with a TTL", oneWrite, viaHTTP("PUT", "/v1/kv/${T}k?ttl=1m", "v")},
	{"put a large value", allWrites, viaHTTP("PUT", "/v1/kv/${T}k", "@$IN/value")},
	{"put a large value", allWrites, viaHTTP("PUT", "/v1/kv/${T}k", "@$IN/value").onEdge()},
	{"Put", oneWrite, viaGo(putOne)},
	{"editor", onePage, viaUI("edit/$K", "Edit")},
	{"save a key", onePage, viaUI("edit/${T}k", "History", "Edit", "Review and save", "Save").after(aKey)},
	{"delete a key", onePage, viaUI("key/${T}k", "No keys here", "Edit", "Delete…", "Delete 1 key").after(aKey)},
	{"kv incr", oneWrite, viaCLI("kv incr ${T}k")},
	{"increment", oneWrite, viaHTTP("PUT", "/v1/kv/${T}k?incr=1", "")},
	{"Increment", oneWrite, viaGo(func(r *trial, c *client.Client) error { return last(c.Increment(r.ctx, r.vars["T"]+"k", 1)) })},
	{"kv renew", oneWrite, viaCLI("kv renew ${T}k").after(aKey + " --ttl 1m")},
	{"Renew", oneWrite, viaGo(func(r *trial, c *client.Client) error { return last(c.Renew(r.ctx, r.vars["T"]+"k")) }).after(aKey + " --ttl 1m")},
	{"kv delete", oneWrite, viaCLI("kv delete ${T}k").after(aKey)},
	{"delete", oneWrite, viaHTTP("DELETE", "/v1/kv/${T}k", "").after(aKey)},
	{"Delete", oneWrite, viaGo(func(r *trial, c *client.Client) error { return last(c.Delete(r.ctx, r.vars["T"]+"k")) }).after(aKey)},
	{"txn", oneWrite, viaCLI("txn ops").after(`echo '[{"KV":{"Verb":"set","Key":"'$T'k"}}]' >ops`)},
	{"txn", oneWrite, viaHTTP("PUT", "/v1/txn", `[{"KV":{"Verb":"get","Key":"$K"}},{"KV":{"Verb":"set","Key":"${T}k"}}]`)},
	{"Txn", oneWrite, viaGo(func(r *trial, c *client.Client) error {
		return last(c.Txn(r.ctx, []client.TxnOp{{Verb: command.VerbSet, Key: r.vars["T"] + "k"}}))
	})},

	{"kv list", allReads, viaCLI("kv list data/")},
	{"kv tree", allReads, viaCLI("kv tree data/ --values")},
	{"kv get --recurse", allReads, viaCLI("kv get --recurse data/")},
	{"kv get --recurse", allReads, viaCLI("kv get --recurse data/").onEdge()},
	{"list", allReads, viaHTTP("GET", "/v1/kv/data/?recurse", "")},
	{"count", oneRead, viaHTTP("GET", "/v1/kv/data/?count", "")},
	{"List", allReads, viaGo(func(r *trial, c *client.Client) error { return last(c.List(r.ctx, "data/")) })},
	{"folder", allReads, viaUI("keys/data/", "keys ·")},
	{"folder, left open", onePage, leftOpen("keys/data/", "keys ·")},
	{"search", allReads, viaHTTP("GET", "/v1/search/data/?q=no-such-text", "")},
	{"search, match=case", allReads, viaHTTP("GET", "/v1/search/data/?q=no-such-text&match=case", "")},
	{"search", allReads, viaUI("search/?q=needle", "1 match").after("holdfast kv put ${T}k needle-1")},

	{"kv export -o", allReads, viaCLI("kv export data/ -o file")},
	{"kv export -o, again", allReads, viaCLI("kv export data/ -o file").after("holdfast kv export data/ -o file")},
	{"export", allReads, allReads.baseline},
	{"Export", allReads, viaGo(func(r *trial, c *client.Client) error {
		return second(c.Export(r.ctx, "data/", func(client.Pair) error { return nil }))
	})},
	{"kv import", allWrites, viaCLI("kv import $IN/keys.ndjson --prefix $T")},
	{"kv import", edgeWrites, viaCLI("kv import $IN/keys.ndjson --prefix $T").onEdge()},
	{"import", allWrites, allWrites.baseline},
	{"Import", allWrites, viaGo(func(r *trial, c *client.Client) error { return r.importUnder(c, r.vars["T"]) })},
	{"kv cp --recurse", allWrites, viaCLI("kv cp --recurse data/ $T")},
	{"kv mv --recurse", allWrites, viaCLI("kv mv --recurse ${T}a/ ${T}b/").after(allKeys)},
	{"move", allWrites, viaHTTP("PUT", "/v1/move", `{"From":"${T}a/","To":"${T}b/","Recurse":true}`).after(allKeys)},
	{"Copy", allWrites, viaGo(func(r *trial, c *client.Client) error {
		return last(c.Copy(r.ctx, "data/", r.vars["T"], client.CopyOptions{Recurse: true}))
	})},
	{"kv delete --recurse", allWrites, viaCLI("kv delete --recurse $T").after(allKeys)},
	{"delete a prefix", allWrites, viaHTTP("DELETE", "/v1/kv/$T?recurse", "").after(allKeys)},
	{"DeleteTree", allWrites, viaGo(func(r *trial, c *client.Client) error { return second(c.DeleteTree(r.ctx, r.vars["T"])) }).after(allKeys)},

	{"kv history", oneRead, viaCLI("kv history $K")},
	{"history", oneRead, viaHTTP("GET", "/v1/history/$K", "")},
	{"History", oneRead, viaGo(func(r *trial, c *client.Client) error { return last(c.History(r.ctx, r.vars["K"], client.Span{})) })},
	{"history", onePage, viaUI("history/$K", "Revision")},
	{"kv watch, one change", oneWrite, following("kv watch $T --init", "out", extraMemory)},
	{"changes", allReads, viaHTTP("GET", "/v1/changes/$T?from=$(cat rev)&limit=100000", "").after(aSlip)},
	{"Cache", allReads, viaGo(fillCache)},
	{"Watch", allReads, viaGo(watchUntilSync)},
	// The API sends whole revisions, so the page has to read the last ones of the import.
	{"changes after an import", allReads, viaUI("changes/$T", "${T}k").after("holdfast kv import $IN/keys.ndjson --prefix $T --batch 32KiB", aKey)},
	{"undo", allWrites, viaCLI("undo $T --rev $(cat rev) --yes").after(aSlip)},
	{"undo", allWrites, viaHTTP("PUT", "/v1/undo/$T?rev=$(cat rev)", "").after(aSlip)},
	{"Undo", allWrites, viaGo(undoSlip).after(aSlip)},

	{"session create", oneWrite, viaCLI("session create --ttl 1m")},
	{"session destroy", oneWrite, viaCLI("session destroy $(cat id)").after(aSession)},
	{"session list", wholeCrowd, viaCLI("session list")},
	{"renew a session", oneWrite, viaHTTP("PUT", "/v1/session/renew/$(cat id)", "").after(aSession)},
	{"Sessions", wholeCrowd, viaGo(func(r *trial, c *client.Client) error { return last(c.Sessions(r.ctx)) })},
	{"DestroySession with keys", allWrites, endingSession},
	{"lock", oneWrite, viaCLI("lock ${T}k -- true")},
	{"lock", oneWrite, viaCLI("lock ${T}k -- true").onEdge()},
	{"lock", oneWrite, viaHTTP("PUT", "/v1/lock/${T}k?session=$(cat id)", "").after(aSession)},
	{"list locks", oneRead, viaHTTP("GET", "/v1/locks/", "")},
	{"Lock and Unlock", oneWrite, viaGo(lockOnce)},
	{"locks", wholeCrowd, viaUI("locks/", "crowd-")},
	{"locks, left open", onePage, leftOpen("locks/", "crowd-")},

	{"kv pull", newFiles, viaCLI("kv pull data/ dir")},
	{"kv pull, unchanged", sameFiles, viaCLI("kv pull data/ dir").after("holdfast kv pull data/ dir")},
	{"kv pull --watch, one change", oneWrite, following("kv pull --watch $T dir", "dir/probe", extraMemory)},
	// The hooks test and load the whole directory, so each file has to be checked for a local edit.
	{"kv pull --watch with hooks, one change", sameFiles, following("kv pull --watch --check true --reload 'cp dir/probe seen' $T dir", "seen", allMemory)},
	{"kv render -o", allReads, viaCLI("kv render data/ -o file.yaml")},
	{"kv render --watch, one change", allReads, following("kv render --watch $T -o file.json", "file.json", allMemory)},
	{"exec", allReads, viaCLI("exec --prefix data/ -- true")},
	{"kv sync", allWrites, viaCLI("kv sync $IN/tree $T")},
	{"kv sync", edgeWrites, viaCLI("kv sync $IN/tree $T").onEdge()},
	{"kv sync, unchanged", sameFiles, viaCLI("kv sync $IN/tree data/")},
	{"kv load", allWrites, viaCLI("kv load $IN/document.json $T")},
	{"rollout start --dry-run", allReads, viaCLI("rollout start --from release/ --to 'shop/{site}/' --sites shop --waves 100% --dry-run")},
	{"rollout start", allWrites, viaCLI(aRollout).undoneBy(noRollout)},
	{"rollout status", oneRead, viaCLI("rollout status $N").after("holdfast " + aRollout).undoneBy(noRollout)},
	{"report", oneWrite, viaHTTP("PUT", "/v1/report/$T", `{"Index":1,"State":"applied"}`).onEdge()},
	{"rollouts", oneRead, viaHTTP("GET", "/v1/rollouts", "")},
	{"Rollouts", oneRead, viaGo(func(r *trial, c *client.Client) error { return second(c.Rollouts(r.ctx)) })},
	{"rollouts", onePage, viaUI("rollouts/", "No rollouts")},

	{"schema set", allReads, viaCLI("schema set $T --format json").after(allKeys)},
	{"schema check", allReads, viaCLI("schema check $T").after(allKeys, aSchema)},
	{"schema check", allReads, viaHTTP("POST", "/v1/schema-check/$T", `{"Format":"json"}`).after(allKeys)},
	{"kv import with a schema", allWrites, viaCLI("kv import $IN/keys.ndjson --prefix $T").after(aSchema)},
	{"put with a schema", oneWrite, viaHTTP("PUT", "/v1/kv/${T}k", "1").after(aSchema)},
	{"Put with a schema", oneWrite, viaGo(putOne).after(aSchema)},
	{"quota set", oneWrite, viaCLI("quota set $T --keys 1000000").after(allKeys)},
	{"put with a quota", oneWrite, viaHTTP("PUT", "/v1/kv/${T}k", "v").after(allKeys, "holdfast quota set $T --keys 1000000")},
	{"Quotas", oneRead, viaGo(func(r *trial, c *client.Client) error { return last(c.Quotas(r.ctx)) })},
	{"quotas", onePage, viaUI("admin/quotas", "$T").after("holdfast quota set $T --keys 1")},

	{"acl policy put", oneWrite, viaCLI("acl policy put $N $IN/rules.hcl")},
	// The review of a changed or deleted policy searches all tokens for those that use it.
	{"acl policy put, changed", allTokens, viaCLI("acl policy put $N rules").after(aToken, "sed s/write/read/ $IN/rules.hcl >rules")},
	{"acl policy delete", allTokens, viaCLI("acl policy delete $N --yes").after(aPolicy)},
	{"acl policy list", wholeCrowd, viaCLI("acl policy list")},
	{"acl role put", oneWrite, viaCLI("acl role put $N --policy crowd-0")},
	{"acl token create", oneWrite, viaCLI("acl token create --write-prefix $T")},
	{"acl token read", oneRead, viaCLI("acl token read $(cat id)").after(aToken)},
	{"acl token update", oneWrite, viaCLI("acl token update $(cat id) --description new").after(aToken)},
	{"acl token delete", oneWrite, viaCLI("acl token delete $(cat id) --yes").after(aToken)},
	{"acl token list", wholeCrowd, viaCLI("acl token list")},
	{"acl can", oneRead, viaCLI("acl can self write $K")},
	{"access check", wholeCrowd, viaUI("admin/access?key=$K", "allowed")},
	{"acl binding-rule create", oneWrite, viaCLI("acl binding-rule create --method $N --bind-type policy --bind-name $N").after(aMethod)},
	{"login", oneWrite, viaCLI("login --method $N --bearer-token-file $IN/jwt --token-sink-file token").after(aRule)},
	{"login", oneWrite, viaHTTP("POST", "/v1/acl/login", `{"AuthMethod":"$N","BearerToken":"$(cat $IN/jwt)"}`).after(aRule)},
	{"Login", oneWrite, viaGo(logIn).after(aRule)},
	{"auth methods", onePage, viaUI("admin/auth-methods", "$N").after(aRule)},
	{"binding rules", wholeCrowd, viaUI("admin/binding-rules", "$N").after(aRule)},
	{"create a policy", oneWrite, viaHTTP("PUT", "/v1/acl/policy", `{"Name":"$N"}`)},
	{"create a token", oneWrite, viaHTTP("PUT", "/v1/acl/token", `{"Policies":[{"Name":"crowd-0"}]}`)},
	{"read own token", oneRead, viaHTTP("GET", "/v1/acl/token/self", "")},
	{"PutToken", oneWrite, viaGo(func(r *trial, c *client.Client) error {
		return last(c.PutToken(r.ctx, client.Token{Policies: []client.Link{{Name: "crowd-0"}}}))
	})},
	{"tokens", wholeCrowd, viaUI("admin/tokens", "crowd-")},
	{"policies", wholeCrowd, viaUI("admin/policies", "crowd-")},
	{"roles", onePage, viaUI("admin/roles", "$N").after("holdfast acl role put $N --policy crowd-0")},

	{"init", oneWrite, viaCLI("init --out cluster --voter n1=127.0.0.1")},
	{"status", oneRead, viaCLI("status")},
	{"nodes", oneRead, viaCLI("nodes")},
	{"top", oneRead, viaCLI("top")},
	{"doctor", oneRead, viaCLI("doctor")},
	{"support-bundle", oneRead, viaCLI("support-bundle file")},
	{"sites label", oneWrite, viaCLI("sites label shop trial=$N")},
	{"sites policies", oneRead, viaCLI("sites policies")},
	{"sites set", oneWrite, viaCLI("sites set $N --prefix $T").undoneBy("holdfast sites unset $N --yes --allow expose")},
	{"site policies", oneRead, viaHTTP("GET", "/v1/site-policies", "")},
	{"SitePolicies", oneRead, viaGo(func(r *trial, c *client.Client) error { return last(c.SitePolicies(r.ctx)) })},
	{"site policies", onePage, viaUI("admin/site-policies", "shop/")},
	{"replica status", oneRead, viaCLI("replica status")},
	{"operator autopilot state", oneRead, viaCLI("operator autopilot state")},
	{"usage", oneRead, viaHTTP("GET", "/v1/usage", "")},
	{"usage", onePage, viaUI("admin/usage", "Resources")},
	{"survey for a recovery", oneRead, viaHTTP("GET", "/v1/operator/recovery", "")},
	{"Conditions", oneRead, viaGo(func(r *trial, c *client.Client) error { return last(c.Conditions(r.ctx)) })},
	{"metrics", oneRead, viaHTTP("GET", "/metrics", "")},
	{"conditions", oneRead, viaHTTP("GET", "/v1/conditions", "")},
	{"edges", oneRead, viaHTTP("GET", "/v1/edges", "")},
	{"Sites", oneRead, viaGo(func(r *trial, c *client.Client) error { return last(c.Sites(r.ctx)) })},
	{"cluster", onePage, viaUI("sites/", "till")},

	{"copy send", allWrites, viaCLI("copy send data/ --to here/$T")},
	{"copy compare", allReads, viaCLI("copy compare here/data/ here/${T}a/").after(allKeys)},
	{"copy mirror", allWrites, viaCLI("copy mirror data/ --to here/$T --id $N").undoneBy(noJob)},
	{"migrate from", allWrites, viaCLI("migrate from consul://$VOTER --from-prefix data/ --from-token $HOLDFAST_TOKEN --prefix $T --id $N").undoneBy(noJob)},
	{"migrate from --once", longJob, viaCLI("migrate from consul://$VOTER --from-prefix data/ --from-token $HOLDFAST_TOKEN --prefix $T --once")},
	{"migrate to --once", longJob, viaCLI("migrate to consul://$VOTER/$T data/ --to-token $HOLDFAST_TOKEN --once")},
	{"jobs", oneRead, viaHTTP("GET", "/v1/jobs", "")},
	{"StartJob and FollowJob", allWrites, viaGo(sendCopy)},
	{"jobs", onePage, viaUI("jobs/", "Transfers and mirrors")},

	// The backup stays on, so these rows come last.
	{"snapshot save", wholeStore, viaCLI("snapshot save file")},
	{"snapshot inspect", wholeStore, viaCLI("snapshot inspect file").after("holdfast snapshot save file")},
	{"snapshot restore --dry-run", wholeStore, viaCLI("snapshot restore file --dry-run").after("holdfast snapshot save file")},
	{"restore --data-dir", wholeStore, viaCLI(aDataDir).after("holdfast snapshot save file")},
	{"check", wholeStore, viaCLI("check data").after("holdfast snapshot save file", "holdfast "+aDataDir)},
	{"snapshot", wholeStore, wholeStore.baseline},
	{"snapshots", onePage, viaUI("admin/snapshots", "Download a snapshot")},
	{"Snapshot", wholeStore, viaGo(readSnapshot)},
	{"backup status", oneRead, viaCLI("backup status").after(aBackup)},
	{"backup status", oneRead, viaHTTP("GET", "/v1/backup", "").after(aBackup)},
	{"journaled put", oneWrite, viaHTTP("PUT", "/v1/kv/${T}k?journaled=backup&wait=1m", "v").after(aBackup)},
	{"History in the backup", wholeStore, viaGo(historyInBackup).after(aBackup, aKey+" --journaled backup --json | tr -dc 0-9 >rev")},
	{"backup journal verify", wholeStore, viaCLI("backup journal verify $IN/backup").after(aBackup)},
	{"restore --prefix", wholeStore, viaCLI("restore --from $IN/backup --prefix $T --rev $(cat rev) --yes").after(aBackup, aSlip, aKey+" --journaled backup")},
	{"backup", onePage, viaUI("admin/backup", "$IN/backup").after(aBackup)},
}

func second[A any](_ A, err error) error       { return err }
func last[A, B any](_ A, _ B, err error) error { return err }

func putOne(r *trial, c *client.Client) error {
	return last(c.Put(r.ctx, r.vars["T"]+"k", []byte("1")))
}

func fillCache(r *trial, c *client.Client) error {
	cache, err := c.Cache(r.ctx, "data/", client.CacheOptions{})
	if err == nil {
		cache.Close()
	}
	return err
}

func watchUntilSync(r *trial, c *client.Client) error {
	err := c.Watch(r.ctx, "data/", client.Start{Init: true}, func(e client.Event) error {
		if e.Op == client.OpSync {
			return io.EOF
		}
		return nil
	})
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// savedRevision returns the revision that the setup has written to the file rev.
func savedRevision(r *trial) uint64 {
	text, err := os.ReadFile(filepath.Join(r.dir, "rev"))
	r.must(err)
	revision, err := strconv.ParseUint(string(text), 10, 64)
	r.must(err)
	return revision
}

func undoSlip(r *trial, c *client.Client) error {
	return last(c.Undo(r.ctx, r.vars["T"], client.UndoOptions{Revision: savedRevision(r)}))
}

func logIn(r *trial, c *client.Client) error {
	return last(c.Login(r.ctx, client.Login{AuthMethod: r.vars["N"], BearerTokenFile: r.expand("$IN/jwt")}))
}

// endingSession measures the end of a session that has locked a copy of all keys.
var endingSession = action{via: "Go", run: func(r *trial) (time.Duration, int64) {
	id, _, err := r.admin.CreateSession(r.ctx, client.Session{Name: r.vars["N"]})
	r.must(err)
	for some := range slices.Chunk(r.pairs, 64) {
		var ops []client.TxnOp
		for _, p := range some {
			ops = append(ops, client.TxnOp{Verb: command.VerbLock, Key: r.vars["T"] + p.Key, Value: p.Value, Session: id})
		}
		r.must(last(r.admin.Txn(r.ctx, ops)))
	}
	return viaGo(func(r *trial, c *client.Client) error { return second(c.DestroySession(r.ctx, id)) }).run(r)
}}

func lockOnce(r *trial, c *client.Client) error {
	l, err := c.Lock(r.ctx, r.vars["T"]+"k", client.LockOptions{})
	if err != nil {
		return err
	}
	return l.Unlock(r.ctx)
}

func sendCopy(r *trial, c *client.Client) error {
	spec := command.JobSpec{ID: r.vars["N"], Kind: command.JobSend, From: command.Endpoint{Prefix: "data/"}, To: []command.Endpoint{{Prefix: r.vars["T"]}}}
	if _, err := c.StartJob(r.ctx, spec); err != nil {
		return err
	}
	job, err := c.FollowJob(r.ctx, spec.ID, client.Follow{})
	if err == nil && job.Counts.Sent != uint64(len(r.pairs)) {
		r.t.Fatalf("the job has ended with %+v", job.JobProgress)
	}
	return err
}

func readSnapshot(r *trial, c *client.Client) error {
	file, _, err := c.Snapshot(r.ctx)
	if err != nil {
		return err
	}
	defer file.Close()
	return second(io.Copy(io.Discard, file))
}

func historyInBackup(r *trial, c *client.Client) error {
	return last(c.History(r.ctx, r.vars["K"], client.Span{To: savedRevision(r)}, client.InBackup()))
}
