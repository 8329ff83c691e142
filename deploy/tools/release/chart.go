package main

import (
	"io/fs"
	"regexp"
)

// chartVersions matches the two versions in Chart.yaml. appVersion is the default tag of the image.
var chartVersions = regexp.MustCompile(`(?m)^(version|appVersion): .*$`)

// chartFiles returns the files of the packaged Helm chart, which has the given version and runs the
// image of that version. It leaves out the values that only the chart's tests use.
func chartFiles(chart fs.FS, version string) (all files, err error) {
	err = fs.WalkDir(chart, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case name == "ci":
			return fs.SkipDir
		case err != nil || entry.IsDir():
			return err
		}
		content, err := fs.ReadFile(chart, name)
		if name == "Chart.yaml" {
			content = chartVersions.ReplaceAll(content, []byte(`${1}: "`+version+`"`))
		}
		all = append(all, file{name: name, mode: 0o644, content: content})
		return err
	})
	return all, err
}
