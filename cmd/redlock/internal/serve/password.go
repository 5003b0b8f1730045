package serve

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// PasswordCommand is redlock password.
type PasswordCommand struct{}

// Run prints the hash of a password.
func (PasswordCommand) Run(env *cli.Env) error {
	password, err := readPassword(env)
	if err != nil {
		return err
	}
	hash, err := gateway.HashPassword(password)
	if err != nil {
		return cli.ExitWith(cli.ExitUsage, err)
	}
	_, err = fmt.Fprintln(env.Stdout, hash)
	return err
}

func readPassword(env *cli.Env) (string, error) {
	if f, is := env.Stdin.(*os.File); is && term.IsTerminal(int(f.Fd())) {
		_, _ = fmt.Fprint(env.Stderr, "password: ")
		password, err := term.ReadPassword(int(f.Fd()))
		_, _ = fmt.Fprintln(env.Stderr)
		return string(password), err
	}
	line, err := readLine(io.LimitReader(env.Stdin, 1<<10))
	if warning := passwordWarning(line); warning != "" {
		_, _ = fmt.Fprintln(env.Stderr, "redlock: warning: the password "+warning)
	}
	return line, err
}

// readLine returns the first line of in without its line ending. It returns as soon as that line is complete.
func readLine(in io.Reader) (string, error) {
	var text []byte
	buffer := make([]byte, 1<<10)
	for {
		n, err := in.Read(buffer)
		text = append(text, buffer[:n]...)
		line, _, complete := strings.Cut(string(gateway.PlainText(text)), "\n")
		switch {
		case complete, errors.Is(err, io.EOF):
			return strings.TrimRight(line, "\r"), nil
		case err != nil:
			return "", err
		}
	}
}

// passwordWarning describes a likely mistake in password, such as a trailing blank, that would keep it from matching what
// clients send. It returns "" if it finds no mistake.
func passwordWarning(password string) string {
	switch {
	case strings.TrimSpace(password) != password:
		return "begins or ends with white space, which becomes part of it"
	case !utf8.ValidString(password):
		return "is not valid UTF-8, but most clients send UTF-8"
	}
	return ""
}
