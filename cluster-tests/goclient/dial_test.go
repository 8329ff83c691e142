// Package goclient tests the Go client against whole nodes in virtual time. The tests are not beside the client,
// because go mod tidy in an application would then download all modules that a node needs.
package goclient

import (
	"context"
	"net"
	"reflect"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// setDial puts a client on a simulated network. Config.HTTP would replace the client's own connections, which are
// under test, so it sets a private field.
func setDial(c *client.Client, dial func(context.Context, string, netdial.Order) (net.Conn, error)) {
	field := reflect.ValueOf(c).Elem().FieldByName("dial")
	reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Set(reflect.ValueOf(dial))
}
