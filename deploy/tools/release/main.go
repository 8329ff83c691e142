// Command release builds all release artifacts. `make packages` runs it in the repository's root.
//
// The build is reproducible. The same sources, Go version and SOURCE_DATE_EPOCH give the same
// bytes, whatever the machine's paths, user, umask and clock.
package main

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

type release struct {
	version, commit string
	date            time.Time
	out, scratch    string
	made            []string // names of files in out
}

func main() {
	log.SetFlags(0)
	var r release
	flag.StringVar(&r.version, "version", "", "version of the release")
	flag.StringVar(&r.commit, "commit", "", "commit that the release is built from")
	flag.StringVar(&r.out, "out", "", "directory for the results")
	flag.Parse()
	epoch, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64)
	if err != nil || r.version == "" || r.out == "" || flag.NArg() == 0 {
		log.Fatal("usage: SOURCE_DATE_EPOCH=SECONDS release -version VERSION -out DIR OS/ARCH...")
	}
	r.date = time.Unix(epoch, 0).UTC()
	if err := r.makeAll(flag.Args()); err != nil {
		log.Fatal("release: ", err)
	}
}

func (r *release) makeAll(platforms []string) (err error) {
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	if r.scratch, err = os.MkdirTemp("", "release-"); err != nil {
		return err
	}
	defer os.RemoveAll(r.scratch)
	common, err := r.commonFiles()
	if err != nil {
		return err
	}
	for _, platform := range platforms {
		goos, goarch, _ := strings.Cut(platform, "/")
		if err := r.makeFor(goos, goarch, common); err != nil {
			return fmt.Errorf("%s: %w", platform, err)
		}
	}
	chart, err := chartFiles(os.DirFS("deploy/helm/holdfast"), r.version)
	if err != nil {
		return err
	}
	if err := chart.writeTarball(r.result("holdfast-"+r.version+".tgz"), "holdfast", r.date); err != nil {
		return err
	}
	return r.writeChecksums()
}

func run(env []string, program string, args ...string) ([]byte, error) {
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), append(env, "TZ=UTC", "CGO_ENABLED=0")...), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return out, nil
}

func (r *release) compile(goos, goarch string) (program string, err error) {
	program = filepath.Join(r.scratch, "holdfast-"+goos+"-"+goarch)
	_, err = run([]string{"GOOS=" + goos, "GOARCH=" + goarch, "GOFLAGS=", "GOAMD64=v1", "GOARM64=v8.0"}, "go", "build", "-trimpath", "-buildvcs=false",
		"-tags", "nomsgpack", // see GO_TAGS in the Makefile
		"-ldflags", "-s -w -X main.version="+r.version+" -X main.commit="+r.commit, "-o", program, "./cmd/holdfast")
	return program, err
}

// commonFiles returns the files that every package ships with the binary. It runs the binary to
// generate the completions and man pages.
func (r *release) commonFiles() (all files, err error) {
	program, err := r.compile(runtime.GOOS, runtime.GOARCH)
	if err != nil {
		return nil, err
	}
	for _, shell := range [][2]string{{"bash", "bash"}, {"zsh", "zsh"}, {"fish", "fish"}, {"powershell", "ps1"}} {
		script, err := run(nil, program, "completion", shell[0])
		if err != nil {
			return nil, err
		}
		all = append(all, file{name: "completion/holdfast." + shell[1], mode: 0o644, content: script})
	}
	man := filepath.Join(r.scratch, "man")
	if _, err := run(nil, program, "man", man); err != nil {
		return nil, err
	}
	err = errors.Join(
		all.add("man", man+"/*"), all.addDocs(os.DirFS("."), r.commit), all.add("monitoring", "deploy/helm/holdfast/monitoring/*"),
		all.add("", "deploy/packages/holdfast*"),
	)
	return all, err
}

func (r *release) makeFor(goos, goarch string, common files) error {
	path, err := r.compile(goos, goarch)
	if err != nil {
		return err
	}
	program, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("holdfast_%s_%s_%s", r.version, goos, goarch)
	all := append(files{{name: "holdfast", mode: 0o755, content: program}}, common...)
	err = errors.Join(all.writeTarball(r.result(name+".tar.gz"), name, r.date), r.writeSBOM(r.result(name+".cdx.json"), program))
	if err != nil || goos != "linux" {
		return err
	}
	stage := filepath.Join(r.scratch, name)
	if err := all.writeTree(stage, r.date); err != nil {
		return err
	}
	for _, format := range []string{".deb", ".rpm"} {
		env := []string{"STAGE=" + stage, "PACKAGE_ARCH=" + goarch, "VERSION=" + packageVersion(r.version)}
		if _, err := run(env, "go", "run", "-trimpath", "-modfile", "deploy/tools/nfpm.mod", "github.com/goreleaser/nfpm/v2/cmd/nfpm",
			"package", "--config", "deploy/packages/nfpm.yaml", "--target", r.result(name+format)); err != nil {
			return err
		}
	}
	return r.writeImage(r.result(name+".image.tar"), goarch, program)
}

// packageVersion converts a version so that dpkg and rpm order it correctly: 1.2.0-rc.1 before
// 1.2.0, and Git's 1.2.0-3-gabc after it.
func packageVersion(version string) string {
	number, rest, _ := strings.Cut(version, "-")
	switch rest = strings.ReplaceAll(rest, "-", "."); {
	case rest == "":
		return number
	case '0' <= rest[0] && rest[0] <= '9':
		return number + "+" + rest
	}
	return number + "~" + rest
}

// result registers an artifact for the checksum file, and returns its path.
func (r *release) result(name string) string {
	r.made = append(r.made, name)
	return filepath.Join(r.out, name)
}

func (r *release) writeChecksums() error {
	var sums []byte
	for _, name := range slices.Sorted(slices.Values(r.made)) {
		content, err := os.ReadFile(filepath.Join(r.out, name))
		if err != nil {
			return err
		}
		sums = fmt.Appendf(sums, "%x  %s\n", sha256.Sum256(content), name)
	}
	fmt.Printf("%s", sums)
	return os.WriteFile(filepath.Join(r.out, "SHA256SUMS"), sums, 0o644)
}
