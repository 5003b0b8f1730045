//go:build unix

package fleet

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
)

func TestServerCommand_ExplainsScriptWithCRLF(t *testing.T) {
	t.Parallel()
	script := filepath.Join(t.TempDir(), "start")
	clitest.WriteProgram(t, script, "#!/bin/sh\r\n")
	command := serverCommand{line: "'" + script + "' now", exits: true}
	err := command.run(t.Context(), t.Context(), &cli.Env{Stderr: new(bytes.Buffer)})
	if !strings.Contains(cli.Explain(err), "Windows line endings (CRLF)") {
		t.Errorf("run() = %v, want an error about Windows line endings", err)
	}
}
