package operatorcmd

import (
	"encoding/json"
	"fmt"
	"regexp"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

func TestAutopilot_KeepsTheReleasedColumns(t *testing.T) {
	var health client.Health
	if err := json.Unmarshal([]byte(`{"Servers":[{"ID":"a","Voter":true,"Leader":true}]}`), &health); err != nil {
		t.Fatal(err)
	}
	state := client.AutopilotState{Servers: map[string]client.ServerState{"a": {ID: "a", NodeType: "read-replica", Status: "non-voter"}}}
	members := map[string]command.Server{"a": {State: "learner"}}
	for want, rows := range map[string][][]string{
		"NODE ID PEER ADDRESS HEALTHY SINCE VOTER LEADER LAST CONTACT LAST INDEX REASON STATE].* true true .* in sync]": healthRows(health, members),
		"NODE ID TYPE STATUS HEALTHY SINCE LAST CONTACT REASON STATE].* a read-replica non-voter .* in sync]":           stateRows(state, members),
	} {
		if !regexp.MustCompile(want).MatchString(fmt.Sprint(rows)) {
			t.Errorf("got %v, want %s", rows, want)
		}
	}
}
