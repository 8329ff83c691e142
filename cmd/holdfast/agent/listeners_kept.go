package agent

import (
	"net"
	"os"
)

// keptPorts keeps a learner's TCP ports for clients open from one run to the next, while it restarts or
// replaces its replica. Clients then wait for a moment instead of being refused.
type keptPorts struct {
	current map[string]*net.TCPListener // by address
	kept    map[string]*os.File         // duplicates of their sockets
}

// listenForClient is like listen, but takes over a port that the last run has kept.
func (r *nodeRun) listenForClient(flag, address string) (l net.Listener, err error) {
	p := &r.recovery.ports
	if socket := p.kept[address]; socket != nil {
		delete(p.kept, address)
		defer socket.Close()
		l, err = net.FileListener(socket)
	} else {
		l, err = r.listen(flag, address)
	}
	if tcp, ok := l.(*net.TCPListener); ok {
		if p.current == nil {
			p.current, p.kept = map[string]*net.TCPListener{}, map[string]*os.File{}
		}
		p.current[address] = tcp
	}
	return l, err
}

// keep makes the ports outlast the current run. If that fails, the next run opens them again.
func (p *keptPorts) keep() {
	for address, l := range p.current {
		if socket, err := l.File(); err == nil {
			p.kept[address] = socket
		}
	}
}

// close closes the ports that no run has taken over.
func (p *keptPorts) close() {
	for _, socket := range p.kept {
		_ = socket.Close()
	}
}
