//go:build !(linux && amd64)

package fakeclock

import (
	"errors"
	"os/exec"
)

// Possible returns an error, because fake clocks require Linux on amd64.
func Possible() error { return errors.ErrUnsupported }

func start(*exec.Cmd, string, func(program) error) error { return errors.ErrUnsupported }

func awaitStop(int) error { return errors.ErrUnsupported }
