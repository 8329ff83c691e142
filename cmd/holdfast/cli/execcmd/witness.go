package execcmd

import (
	"bufio"
	"os"
	"strconv"
	"syscall"
	"time"
)

const (
	// witnessDelay is how much later than this process the witness may report the same signal.
	witnessDelay = 250 * time.Millisecond
	// witnessStartTimeout limits the wait for the witness to catch signals.
	witnessStartTimeout = 2 * time.Second
)

// witnessScript prints 0 when it is ready, and then the number of each signal that ends a program. It
// exits when its standard input is closed.
const witnessScript = `trap '' HUP USR1 USR2 ALRM
for n in 2 3 15; do trap "echo $n; caught=1" $n; done
echo 0
while caught=; read -r line || [ "$caught" ]; do :; done`

// witness is an idle process next to the command of exec. A terminal, and systemd by default, send a
// signal to every process of a service, whereas docker kill sends it only to the first. A process cannot
// tell the two cases apart, except by asking whether a bystander got the signal too.
type witness struct {
	input   *os.File
	reports chan signalReport
}

type signalReport struct {
	signal syscall.Signal
	at     time.Time
}

// startWitness returns nil if the witness cannot be started, as in an image without a shell.
func startWitness() *witness {
	stdin, input, err := os.Pipe()
	if err != nil {
		return nil
	}
	defer func() { _ = stdin.Close() }()
	output, stdout, err := os.Pipe()
	if err != nil {
		_ = input.Close()
		return nil
	}
	w := &witness{input: input, reports: make(chan signalReport, 16)}
	go w.read(output)
	attr := &syscall.ProcAttr{Files: []uintptr{stdin.Fd(), stdout.Fd(), stdout.Fd()}}
	_, err = syscall.ForkExec("/bin/sh", []string{"signal-witness", "-c", witnessScript}, attr)
	_ = stdout.Close()
	if err != nil || !w.await(0, witnessStartTimeout) {
		w.stop()
		return nil
	}
	return w
}

func (w *witness) read(output *os.File) {
	defer func() { _ = output.Close() }()
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if n, err := strconv.Atoi(lines.Text()); err == nil {
			w.reports <- signalReport{syscall.Signal(n), time.Now()}
		}
	}
}

func (w *witness) stop() {
	if w != nil {
		_ = w.input.Close()
	}
}

// sharedWithGroup reports whether sig, which this process has just received, was also sent to the rest
// of its process group. Without a witness, it assumes that only a terminal does that.
func (w *witness) sharedWithGroup(sig syscall.Signal) bool {
	if w == nil {
		return sig != syscall.SIGTERM && inForeground()
	}
	return w.await(sig, witnessDelay)
}

// await reports whether the witness gets sig within the given time from now, before or after.
func (w *witness) await(sig syscall.Signal, within time.Duration) bool {
	for since, late := time.Now().Add(-within), time.After(within); ; {
		select {
		case r := <-w.reports:
			if r.signal == sig && r.at.After(since) {
				return true
			}
		case <-late:
			return false
		}
	}
}
