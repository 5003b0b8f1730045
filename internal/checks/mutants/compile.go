package main

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// When a package changes, the go command compiles all its importers again, which is most of the work for a mutant. But the
// compiler reads only the export data of an import, and most mutants leave that unchanged. So this program wraps the
// compiler, with go test -toolexec, and reuses its output whenever all of its inputs are the same.

// toolMode is the first argument when the go command runs this program as a wrapper. The cache directory and the command
// line of a tool follow.
const toolMode = "-wrap-tool"

// toolexecFlag returns the flag of go test that makes this program the wrapper of its tools.
func toolexecFlag(cache string) (string, error) {
	self, err := os.Executable()
	return `-toolexec="` + self + `" ` + toolMode + ` "` + cache + `"`, err // the go command does not understand escapes
}

// wrapTool runs the tool if the go command has started this program as a wrapper, and returns the exit code.
func wrapTool() (code int, isWrapper bool) {
	if len(os.Args) < 4 || os.Args[1] != toolMode {
		return 0, false
	}
	if err := runTool(os.Args[2], os.Args[3], os.Args[4:]); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		return 1, true
	}
	return 0, true
}

// runTool runs a tool of the go command, unless it is the compiler and its output is in the cache.
func runTool(cache, tool string, args []string) error {
	cmd := exec.Command(tool, args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	// Only a package that consists of Go files alone ("complete") has a single output file.
	if strings.TrimSuffix(filepath.Base(tool), ".exe") != "compile" || !slices.Contains(args, "-complete") {
		return cmd.Run()
	}
	key, err := compilerInputs(args)
	if err != nil {
		return err
	}
	output, cached := args[slices.Index(args, "-o")+1], filepath.Join(cache, key)
	// The go command does not find its own build ID in reused output, so it neither rewrites the file nor caches it.
	if os.Link(cached, output) == nil {
		return nil
	}
	if err := cmd.Run(); err != nil {
		return err
	}
	if !slices.ContainsFunc(args, isMutated) { // no other mutant can use such output
		_ = os.Link(output, cached) // if this fails, the package is compiled again next time
	}
	return nil
}

// compilerInputs returns a hash of everything that the compiler reads when it runs with args. The hash omits the paths of
// temporary files and the build ID, which differ for each mutant.
func compilerInputs(args []string) (string, error) {
	sum := sha256.New()
	var errs []error
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case arg == "-o", arg == "-trimpath", arg == "-buildid":
			i++
		case strings.HasPrefix(arg, "-c="): // the number of threads does not affect the output
		case arg == "-importcfg":
			i++
			errs = append(errs, hashImports(sum, args[i]))
		case arg == "-embedcfg":
			i++
			errs = append(errs, hashEmbedded(sum, args[i]))
		case filepath.Ext(arg) == ".go":
			errs = append(errs, hashFile(sum, filepath.Base(arg), arg, os.ReadFile))
		default:
			_, _ = fmt.Fprintln(sum, arg)
		}
	}
	return fmt.Sprintf("%x", sum.Sum(nil)), errors.Join(errs...)
}

func hashFile(sum io.Writer, name, path string, read func(string) ([]byte, error)) error {
	content, err := read(path)
	_, _ = fmt.Fprintln(sum, name, len(content))
	_, _ = sum.Write(content)
	return err
}

// hashImports hashes the export data of the packages that an import configuration lists.
func hashImports(sum io.Writer, config string) error {
	text, err := os.ReadFile(config)
	for line := range strings.Lines(string(text)) {
		if entry, ok := strings.CutPrefix(strings.TrimSpace(line), "packagefile "); ok {
			name, archive, _ := strings.Cut(entry, "=")
			err = errors.Join(err, hashFile(sum, name, archive, exportData))
		} else {
			_, _ = io.WriteString(sum, line)
		}
	}
	return err
}

// hashEmbedded hashes the files that an embed configuration lists.
func hashEmbedded(sum io.Writer, config string) error {
	text, err := os.ReadFile(config)
	if err != nil {
		return err
	}
	var embedded struct{ Files map[string]string }
	err = json.Unmarshal(text, &embedded)
	for _, name := range slices.Sorted(maps.Keys(embedded.Files)) {
		err = errors.Join(err, hashFile(sum, name, embedded.Files[name], os.ReadFile))
	}
	return err
}

// exportData returns the export data of a compiled package. It is the first member of the archive, after a text header
// that contains the build ID.
func exportData(archive string) ([]byte, error) {
	file, err := os.Open(archive)
	if err != nil {
		return nil, err
	}
	defer file.Close() //nolint:errcheck // only read
	var name string
	var size, ignored int
	r := bufio.NewReader(file)
	_, err = fmt.Fscanf(r, "!<arch>\n%s %d %d %d %d %d `\n", &name, &ignored, &ignored, &ignored, &ignored, &size)
	member := make([]byte, size)
	if err == nil {
		_, err = io.ReadFull(r, member)
	}
	_, data, found := bytes.Cut(member, []byte("\n$$B\n"))
	if err != nil || name != "__.PKGDEF" || !found {
		return nil, errors.Join(fmt.Errorf("%s does not start with export data", archive), err)
	}
	return data, nil
}
