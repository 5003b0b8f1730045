package child

import (
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

var errCRLF = errors.New("it has Windows line endings (CRLF): convert them to LF, for example with dos2unix")

// firstLine returns the first line of a file without its line feed, truncated to 512 bytes, since a kernel reads no more of
// a #! line.
func firstLine(path string) (string, error) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return "", fs.ErrInvalid // reading a pipe might block
	}
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close() //nolint:errcheck // closing a read-only file loses no data
	head, err := io.ReadAll(io.LimitReader(file, 512))
	line, _, _ := bytes.Cut(head, []byte("\n"))
	return string(line), err
}

func isBinary(line string) bool {
	return strings.HasPrefix(line, elf.ELFMAG) || strings.ContainsRune(line, 0)
}

// IsShellScript reports whether a file is text that names no interpreter. Shells and flock(1) run such a file with sh, and
// so does redlock.
func IsShellScript(path string) bool {
	line, err := firstLine(path)
	interpreter, _ := parseShebang(line)
	return err == nil && !isBinary(line) && interpreter == "" && Diagnose(path) == nil
}

// parseShebang returns the interpreter that a #! line names, and its argument.
func parseShebang(line string) (interpreter, argument string) {
	line, found := strings.CutPrefix(line, "#!")
	if !found {
		return "", ""
	}
	line = strings.Trim(line, " \t")
	if end := strings.IndexAny(line, " \t"); end >= 0 {
		return line[:end], strings.TrimLeft(line[end:], " \t")
	}
	return line, ""
}

// Diagnose explains why the existing file at path cannot be executed, or returns nil if it finds no cause. The system itself
// reports only "no such file or directory" or "exec format error".
func Diagnose(path string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	const depth = 4 // limits the recursion: an interpreter may itself be a script, even the same script
	return diagnoseTo(depth, path)
}

func diagnoseTo(depth int, path string) error {
	line, err := firstLine(path)
	switch {
	case err != nil, depth == 0:
		return nil //nolint:nilerr // the file cannot be examined, so no cause is known
	case strings.HasPrefix(line, "\xef\xbb\xbf"):
		return errors.New("it starts with a byte order mark (BOM): save it as UTF-8 without BOM")
	case strings.HasPrefix(line, "\xff\xfe"), strings.HasPrefix(line, "\xfe\xff"):
		return errors.New("it starts with the byte order mark (BOM) of UTF-16: save it as UTF-8 without BOM")
	case isBinary(line):
		return diagnoseLoader(path)
	case strings.HasSuffix(line, "\r") && !acceptsCRLF(line):
		return errCRLF
	}
	interpreter, argument := parseShebang(line)
	if interpreter == "" {
		return nil
	}
	if !filepath.IsAbs(interpreter) {
		interpreter = "./" + interpreter // the kernel does not search PATH
	}
	if err := diagnoseInterpreter(depth, interpreter); err != nil {
		return err
	}
	if program := envProgram(interpreter, argument); program != "" {
		return diagnoseInterpreter(depth, program)
	}
	return nil
}

// acceptsCRLF reports whether a #! line works although it ends in a carriage return. perl, ruby and env -S ignore a carriage
// return that follows an option.
func acceptsCRLF(line string) bool {
	interpreter, argument := parseShebang(line)
	name := filepath.Base(interpreter)
	return strings.HasPrefix(argument, "-") && (name == "env" || strings.HasPrefix(name, "perl") || strings.HasPrefix(name, "ruby"))
}

// envProgram returns the program that a #! line starts through env, or "" if the line does not use env, or has options,
// variables or quotes that make the program uncertain.
func envProgram(interpreter, argument string) string {
	if filepath.Base(interpreter) != "env" {
		return ""
	}
	switch words := strings.Fields(argument); {
	case len(words) > 1 && words[0] == "-S":
		argument = words[1]
	case len(words) > 1 && runtime.GOOS == "darwin": // other kernels pass the rest of the line as one argument
		argument = words[0]
	}
	if strings.HasPrefix(argument, "-") || strings.ContainsAny(argument, `=$"'\`) {
		return ""
	}
	return argument
}

func diagnoseInterpreter(depth int, interpreter string) error {
	path, err := exec.LookPath(interpreter)
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return fmt.Errorf("its interpreter %q was not found in PATH", interpreter)
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("its interpreter %q does not exist", interpreter)
	case err != nil && !errors.Is(err, exec.ErrDot):
		err = errors.Unwrap(err)
	default:
		err = diagnoseTo(depth-1, path)
	}
	if err != nil {
		return fmt.Errorf("its interpreter %q cannot be executed: %w", interpreter, err)
	}
	return nil
}

// diagnoseLoader returns an error if an ELF program names a dynamic loader that does not exist.
func diagnoseLoader(path string) error {
	file, err := elf.Open(path)
	if err != nil {
		return nil // the file cannot be examined, so no cause is known
	}
	defer file.Close() //nolint:errcheck // closing a read-only file loses no data
	for _, segment := range file.Progs {
		if segment.Type != elf.PT_INTERP {
			continue
		}
		name, _ := io.ReadAll(io.LimitReader(segment.Open(), 4096))
		loader, _, _ := strings.Cut(string(name), "\x00")
		if _, err := os.Stat(loader); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("its dynamic loader %q does not exist: it was built for another C library or architecture", loader)
		}
	}
	return nil
}

// DiagnoseExit returns the reason why the script command could not be started, if code suggests such a failure and a reason
// can be found. Otherwise it returns nil. env and shells exit with 126 or 127 if they cannot start a program, and with 2 for
// an option that ends in a carriage return.
func DiagnoseExit(command string, code int) error {
	if code != cli.ExitUsage && code != cli.ExitNoExecutable && code != cli.ExitNoCommand {
		return nil
	}
	path, err := exec.LookPath(command)
	if err != nil {
		return nil //nolint:nilerr // the file cannot be examined, so no cause is known
	}
	if cause := Diagnose(path); cause != nil && (code != cli.ExitUsage || errors.Is(cause, errCRLF)) {
		return CannotExecute(command, cause)
	}
	return nil
}

// CannotExecute returns the error for a command that cannot be executed because of cause.
func CannotExecute(command string, cause error) error {
	return fmt.Errorf("%q cannot be executed: %w", command, cause)
}

// LookUp returns the path of command, searching PATH as a shell does. Its errors carry a shell's exit codes, 126 and 127.
func LookUp(command string) (string, error) {
	path, err := exec.LookPath(command)
	switch {
	case err == nil:
		return path, nil
	case errors.Is(err, exec.ErrDot):
		return "", cli.ExitWith(cli.ExitNoCommand, fmt.Errorf("%q is in the current directory, but not on the PATH: run it as ./%s", command, command))
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, fs.ErrNotExist):
		return "", cli.ExitWith(cli.ExitNoCommand, fmt.Errorf("%q: command not found", command))
	}
	return "", cli.ExitWith(cli.ExitNoExecutable, CannotExecute(command, errors.Unwrap(err)))
}
