package clockshim

import (
	"context"
	_ "embed" // for the library's source
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
)

// ErrNoCompiler means that none of gcc, cc and clang is on the PATH.
var ErrNoCompiler = errors.New("clockshim: no C compiler on the PATH (apt install gcc libc6-dev)")

//go:embed preload/clockshim.c
var source []byte

// Build compiles the library into the folder dir, which must exist, and returns its absolute path. The caller removes
// it together with the folder. ctx limits the run of the compiler, which takes less than a second.
//
// It returns [ErrNoCompiler] without a compiler, and errors.ErrUnsupported on systems other than Linux.
func Build(ctx context.Context, dir string) (library string, err error) {
	if runtime.GOOS != "linux" {
		return "", fmt.Errorf("clockshim: preloading a clock on %s: %w", runtime.GOOS, errors.ErrUnsupported)
	}
	compiler, err := findCompiler()
	if err != nil {
		return "", err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", fmt.Errorf("clockshim: %w", err)
	}
	file := filepath.Join(dir, "clockshim.c")
	library = filepath.Join(dir, "clockshim.so")
	if err := os.WriteFile(file, source, 0o644); err != nil {
		return "", fmt.Errorf("clockshim: %w", err)
	}
	// Without -nostdlib the library would depend on the C library of this machine, which may be missing in the
	// container where it is used.
	cmd := exec.CommandContext(ctx, compiler, "-O2", "-Wall", "-Werror", "-shared", "-fPIC", "-fno-builtin",
		"-fno-stack-protector", "-nostdlib", "-o", library, file)
	if output, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("clockshim: %s: %w\n%s", cmd, err, output)
	}
	return library, nil
}

func findCompiler() (string, error) {
	for _, name := range []string{"gcc", "cc", "clang"} {
		if compiler, err := exec.LookPath(name); err == nil {
			return compiler, nil
		}
	}
	return "", ErrNoCompiler
}

// Env returns the environment variables, as "name=value", that make a process use the clock in file. Both paths must be
// valid for that process. Add them to its environment.
func Env(library, file string) []string {
	return []string{"LD_PRELOAD=" + library, "CLOCKSHIM_FILE=" + file}
}
