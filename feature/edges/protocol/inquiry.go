package protocol

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
)

// An upstream cannot call an edge, so each edge keeps one MethodAwaitInquiry pending. The response
// is an operator's inquiry, which the edge answers with MethodAnswer. A relay passes an inquiry for
// another edge on in the same way. While there is no inquiry, this costs no traffic.

const (
	// InquiryTimeout is how long an upstream waits for an answer.
	InquiryTimeout = 20 * time.Second
	// InquiryHold is the hold time of MethodAwaitInquiry, which is never overdue.
	InquiryHold = 100 * 365 * 24 * time.Hour
	// MaxInquiries is the number of inquiries that an edge answers concurrently.
	MaxInquiries = 4
	// MaxAnswer limits the size of an encoded answer. JSON needs up to six bytes for a byte of the log.
	MaxAnswer = 8 * command.MaxEdgeLogBytes
)

// Inquiry is the response to MethodAwaitInquiry.
type Inquiry struct {
	Serial uint64
	edgeinfo.EdgeInquiry
}

// Answer is the request of MethodAnswer.
type Answer struct {
	Serial uint64
	Result edgeinfo.EdgeInspection
	Error  []byte `json:",omitempty"` // see command.EncodeError
}
