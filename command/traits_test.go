package command

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// declaredCommands returns the names of all types in this package that have a Kind method.
func declaredCommands(t *testing.T) (names []string) {
	files, _ := filepath.Glob("*.go")
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv != nil && fn.Name.Name == "Kind" {
				names = append(names, strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*"))
			}
		}
	}
	if len(names) == 0 {
		t.Fatal("found no commands in the source")
	}
	return names
}

// The tests of encoding, validation and keys all iterate over everyCommand, so it must be complete.
func TestEveryCommand_CoversAllDeclaredTypes(t *testing.T) {
	for _, name := range declaredCommands(t) {
		inLog := name != "DryRun"
		if inLog && !slices.ContainsFunc(everyCommand, func(c Command) bool { return reflect.TypeOf(c).Elem().Name() == name }) {
			t.Errorf("add an example of %s to everyCommand", name)
		}
	}
}

// notKeys lists the string fields of commands that do not name a user's key. Any other string field
// counts as a key, so a new one must either be declared by its command or be added here.
var notKeys = []string{
	"Cluster.ID", "Cluster.Datacenter", "Cluster.HomeSite",
	"Member.ID", "Member.Name", "Member.Site", "Member.Role", "Member.RaftAddr", "Member.HTTPAddr", "Member.Version",
	"MemberRemove.ID", "Once.Key", "Put.Session", "Lock.Session", "Lock.Create", "Unlock.Session", "Withdraw.Session", "TxnOp.Session", "Stage.ID", "Restore.ID",
	"SettingPut.Name", "SettingChange.Name", "SessionCreate.Session", "SessionDestroy.ID", "SessionDeadline.ID",
	"RolloutStep.Record", "RemoteCopy.Mirror", "Mirror.ID", "Mirror.Owner", "Mirror.OwnerCluster",
	"QuotaSet.Prefix",                                                    // the command changes a setting, and no key
	"Scope.Except", "PrefixCondition.Ignore", "PrefixCondition.Patterns", // relative to the prefix
}

// keyFields returns the values of all string fields in v, except those in notKeys.
func keyFields(v reflect.Value) (keys []string) {
	switch v.Kind() {
	case reflect.String:
		return []string{v.String()}
	case reflect.Pointer, reflect.Interface:
		return keyFields(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			keys = append(keys, keyFields(v.Index(i))...)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if !slices.Contains(notKeys, v.Type().Name()+"."+field.Name) {
				keys = append(keys, keyFields(value)...)
			}
		}
	}
	return keys
}

func TestOps_YieldsEveryKeyField(t *testing.T) {
	for _, c := range everyCommand {
		var got []string
		for op := range Ops(c) {
			got = append(got, op.Key)
		}
		if m := TraitsOf(c).SetsMirror; m != nil {
			got = append(got, m.Mirror.Prefix)
		}
		if want := keyFields(reflect.ValueOf(c)); !slices.Equal(got, want) {
			t.Errorf("%T declares the keys %q, but has %q", c, got, want)
		}
	}
}

func TestWithRoot_PrefixesEveryKeyOfACopy(t *testing.T) {
	for _, c := range everyCommand {
		before := Append(nil, c)
		want := keyFields(reflect.ValueOf(c))
		for i := range want {
			want[i] = "root/" + want[i]
		}
		rooted := WithRoot(c, "root/")
		if got := keyFields(reflect.ValueOf(rooted)); !slices.Equal(got, want) {
			t.Errorf("%T has the keys %q, want %q", c, got, want)
		}
		for op := range Ops(rooted) {
			if !strings.HasPrefix(op.Key, "root/") {
				t.Errorf("%T: %q is outside the root", c, op.Key)
			}
		}
		if s := TraitsOf(rooted).CreatesSession; s != nil && s.Root != "root/" {
			t.Errorf("%T creates a session with the root %q", c, s.Root)
		}
		if !bytes.Equal(Append(nil, c), before) {
			t.Errorf("%T was modified", c)
		}
	}
}

func TestTraits_AreCompleteAndMatchTheKeys(t *testing.T) {
	for _, c := range everyCommand {
		traits := TraitsOf(c)
		if traits.Right == 0 || traits.Growth == 0 {
			t.Errorf("%T must declare both a right and its growth: %+v", c, traits)
		}
		if c.Kind() > KindAdvanceLocks && (traits.Protocol < ProtocolExpiry || traits.Protocol > Protocol) {
			t.Errorf("%T is unknown to released versions, so it must declare a new protocol version: %+v", c, traits)
		}
		for op := range Ops(c) {
			if op.Verb.Puts() && traits.Growth != GrowsData {
				t.Errorf("%T puts %q, but bypasses the data quota", c, op.Key)
			}
		}
	}
}

func TestTraits_OfEachCommand(t *testing.T) {
	settings := func(name string) Command { return &SettingsChange{Changes: []SettingChange{{Name: name}}} }
	for _, tt := range []struct {
		c       Command
		right   Right
		growth  Growth
		learner bool
	}{
		{&Put{}, RightKeys, GrowsData, true},
		{&PutMany{}, RightKeys, GrowsData, true},
		{&Delete{}, RightKeys, GrowsNothing, true},
		{&DeleteTree{}, RightKeys, GrowsNothing, true},
		{&Txn{Ops: []TxnOp{{Verb: VerbGet}, {Verb: VerbDelete}}}, RightKeys, GrowsNothing, true},
		{&Txn{Ops: []TxnOp{{Verb: VerbGet}, {Verb: VerbUnlock}}}, RightKeys, GrowsData, true},
		{&Txn{Ops: []TxnOp{{Verb: VerbRenew}}}, RightKeys, GrowsDisk, true},
		{&QuotaSet{}, RightOperator, GrowsNothing, false},
		{&AdvanceRevision{}, RightOperator, GrowsNothing, false},
		{&SetSessionDeadlines{}, RightOperator, GrowsNothing, false},
		{&Expire{}, RightOperator, GrowsNothing, false},
		{&RemoteCopy{Writes: []CopiedWrite{{Delete: true}}}, RightKeys, GrowsNothing, true},
		{&RemoteCopy{Writes: []CopiedWrite{{Touch: true}}}, RightKeys, GrowsData, true},
		{&SessionCreate{}, RightCreateSession, GrowsDisk, true},
		{&Once{Command: &SessionDestroy{}}, RightEndSession, GrowsNothing, true},
		{&MirrorSet{}, RightMirror, GrowsNothing, true},
		{&MirrorSet{Mirror: Mirror{Forward: true}}, RightMirror, GrowsNothing, false},
		{settings(SettingsOfUses + "a"), RightACL, GrowsNothing, true},
		{settings(SettingsOfOutcomes + "a"), RightACL, GrowsNothing, true},
		{settings(SettingsOfTokens + "a"), RightACL, GrowsNothing, false},
		{&SettingPut{}, RightOperator, GrowsNothing, false},
		{&Stage{Data: []byte("a")}, RightOperator, GrowsDisk, false},
		{&Stage{}, RightOperator, GrowsNothing, false},
		{&Restore{}, RightOperator, GrowsNothing, false},
		{&MemberRemove{}, RightOperator, GrowsNothing, false},
	} {
		if got := TraitsOf(tt.c); got.Right != tt.right || got.Growth != tt.growth || got.FromLearner != tt.learner {
			t.Errorf("%T %+v has the traits %+v", tt.c, tt.c, got)
		}
	}
}

func TestValidate_DoesNotAllocate(t *testing.T) {
	for _, c := range []Command{&Put{Key: "a"}, &Once{Key: "k", Command: &Txn{Ops: everyOp}}} {
		if n := testing.AllocsPerRun(10, func() { _ = Validate(c) }); n > 0 {
			t.Errorf("%T: %v allocations", c, n)
		}
	}
}
