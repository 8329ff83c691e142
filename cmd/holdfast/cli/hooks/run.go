package hooks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
	"github.com/holdfast-db/holdfast/command"
)

// maxTail leaves room in the reason of a report for the text around a hook's output.
const maxTail = command.MaxReportReason * 3 / 4

// statusScript runs a hook and writes its exit status to descriptor 3. Waiting for the process would not give the
// status in holdfast exec, whose supervisor collects all children.
const statusScript = `/bin/sh -c "$1" 3>&-; echo $? >&3`

// run runs the line of the named flag in a shell. An error includes the end of its output.
func (h *Hooks) run(ctx context.Context, flag, line string, env ...string) error {
	if line == "" {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, h.timeout, fmt.Errorf("killed after --hook-timeout %v", h.timeout))
	defer cancel()
	shell := &exec.Cmd{Path: "/bin/sh", Args: []string{"sh", "-c", statusScript, "sh", line}}
	shell.Env = append([]string{}, slices.Concat(h.env, env)...) // With nil, it would inherit the credentials.
	// A pipe would kill a daemon that the hook has started, at its first output after this process has exited.
	// If there is no room for a file, the hook still runs, and only its output is lost.
	output, err := os.CreateTemp("", "holdfast-hook-")
	if err == nil {
		defer func() { _ = output.Close() }()
		_ = os.Remove(output.Name())
		shell.Stdout, shell.Stderr = output, output
	}
	if err := runShell(ctx, shell); err != nil {
		return fmt.Errorf("%s failed (%s)%s", flag, err.Error(), tail(output))
	}
	return nil
}

// runShell runs a shell with statusScript, and kills all its processes if ctx ends first.
func runShell(ctx context.Context, shell *exec.Cmd) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }()
	shell.ExtraFiles, shell.SysProcAttr = []*os.File{w}, &syscall.SysProcAttr{Setsid: true}
	err = shell.Start()
	_ = w.Close()
	if err != nil {
		return err
	}
	defer func() { _ = shell.Wait() }()
	defer context.AfterFunc(ctx, func() { _ = r.Close() })()
	var status int
	if _, err := fmt.Fscanln(r, &status); err != nil {
		proctree.KillGroup(shell.Process.Pid)
		return cmp.Or(context.Cause(ctx), errors.New("killed by a signal"))
	}
	if status != 0 {
		return fmt.Errorf("exit status %d", status)
	}
	return nil
}

// tail returns a colon and the end of output as one line, or "" if output is nil or empty.
func tail(output *os.File) string {
	info, err := output.Stat()
	if err != nil || info.Size() == 0 {
		return ""
	}
	end := make([]byte, maxTail)
	n, _ := output.ReadAt(end, max(info.Size()-maxTail, 0))
	return ": " + cliutil.Printable(strings.Join(strings.Fields(string(end[:n])), " "))
}
