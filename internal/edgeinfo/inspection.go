package edgeinfo

import "github.com/holdfast-db/holdfast/command"

// EdgeInquiry is an operator's request to a running edge.
type EdgeInquiry struct {
	// Name and ID identify the edge.
	Name, ID string
	// Lines is the number of log lines to return.
	Lines int `json:",omitempty"`
	// SetAside, if set, asks about the edge's set-aside files instead of its status and log.
	SetAside *command.SetAsideRequest `json:",omitempty"`
	// Reach asks the edge to connect to the learners instead.
	Reach bool `json:",omitempty"`
}

// EdgeInspection is an edge's response to an EdgeInquiry.
type EdgeInspection struct {
	Status   command.EdgeStatus
	Log      command.EdgeLog
	SetAside command.SetAsideFiles `json:",omitzero"`
	Reach    command.EdgeReach     `json:",omitzero"`
}
