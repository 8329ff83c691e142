package proctree

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// witnessTimeout limits the wait for a response from a witness.
const witnessTimeout = 2 * time.Second

// witnessedSignals are the signals that a Relay can pass on.
var witnessedSignals = []syscall.Signal{
	syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGALRM, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH,
}

// witnessScript prints the number of each signal that it gets, if that is among its arguments. It responds to each line
// of input with 0, and exits at the end of the input.
const witnessScript = `trap '' TSTP TTIN TTOU
for n; do trap "echo $n; caught=1" $n; done
while caught=; do if read -r line; then echo 0; elif [ -z "$caught" ]; then exit; fi; done`

// witness is an idle shell next to the command. A process cannot tell who else has got a signal, except
// by asking whether a bystander got it too. The zero value has no shell, and sees no signal.
type witness struct {
	seen      sync.Map // the time of the last report, by syscall.Signal
	input     io.Writer
	responses chan struct{} // closed when the shell has exited
	stop      func()
}

// start starts the shell, and reports whether it catches signals. That fails in an image without a shell.
func (w *witness) start(attr *syscall.SysProcAttr) bool {
	shell := exec.Command("/bin/sh", "-c", witnessScript, "signal-witness")
	for _, sig := range witnessedSignals {
		shell.Args = append(shell.Args, strconv.Itoa(int(sig)))
	}
	shell.Env, shell.SysProcAttr = []string{}, attr
	input, inputErr := shell.StdinPipe()
	output, outputErr := shell.StdoutPipe()
	if inputErr != nil || outputErr != nil || shell.Start() != nil {
		return false
	}
	helpers.Store(shell.Process.Pid, true)
	w.input, w.responses, w.stop = input, make(chan struct{}, 1), func() { stopHelper(shell) }
	go w.read(output)
	if !w.flush() {
		w.close()
		return false
	}
	return true
}

func (w *witness) read(output io.Reader) {
	defer close(w.responses)
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if n, _ := strconv.Atoi(lines.Text()); n == 0 {
			wake.TrySend(w.responses, struct{}{})
		} else {
			w.seen.Store(syscall.Signal(n), time.Now())
		}
	}
}

// watchTerminal stands in for a shell in this process group. It assumes that only a terminal signals the whole group.
func (w *witness) watchTerminal() {
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGWINCH)
	w.stop = func() {
		signal.Stop(signals)
		close(signals)
	}
	go func() {
		for sig := range signals {
			if InForeground() {
				w.seen.Store(sig, time.Now())
			}
		}
	}()
}

// flush waits until the shell has reported the signals that it has got so far, which takes a while on a busy host. It
// returns false if the shell does not respond.
func (w *witness) flush() (responded bool) {
	if w.input == nil {
		return false
	}
	if len(w.responses) > 0 {
		<-w.responses // It came too late for an earlier call.
	}
	_, _ = io.WriteString(w.input, "\n") // This fails only if the shell has exited.
	select {
	case _, responded = <-w.responses:
	case <-time.After(witnessTimeout):
	}
	return responded
}

// saw reports whether the witness has got sig after the given time.
func (w *witness) saw(sig syscall.Signal, since time.Time) bool {
	at, ok := w.seen.Load(sig)
	return ok && at.(time.Time).After(since)
}

func (w *witness) close() {
	if w.stop != nil {
		w.stop()
	}
	w.input, w.stop = nil, nil
}
