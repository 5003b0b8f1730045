package serve

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/crypto/bcrypt"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

// A watchedServer is a server whose files the test polls itself.
type watchedServer struct {
	server
	t      *testing.T
	logged bytes.Buffer
	writes int
}

func newWatchedServer(t *testing.T, cmd Command) *watchedServer {
	s := &watchedServer{t: t}
	s.cmd, s.log = cmd, slog.New(slog.NewTextHandler(&s.logged, nil))
	return s
}

func (s *watchedServer) poll(times int) {
	for range times {
		for _, files := range s.files {
			files.refresh(s.log)
		}
	}
}

// write overwrites a file, and gives it a new modification time however coarse the clock of the file system is.
func (s *watchedServer) write(file, text string) {
	s.writes++
	testkit.Must(s.t, os.WriteFile(file, []byte(text), 0o600))
	testkit.Must(s.t, os.Chtimes(file, time.Time{}, time.Unix(int64(s.writes), 0)))
}

// serveUsers starts a gateway for the users "app" and "other". It returns their file's content, and a client of "other".
func serveUsers(t *testing.T) (s *watchedServer, text string, client *redis.Client) {
	t.Helper()
	hash := string(clitest.Must(bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)))
	text = "# users\napp " + hash + " LOCK.*\nother " + hash + " LOCK.*\n"
	s = newWatchedServer(t, Command{Users: clitest.WriteFile(t, "users", text)})
	listener := clitest.Must(new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0"))
	client = redis.NewClient(&redis.Options{Addr: listener.Addr().String(), Username: "other", Password: "secret", PoolSize: 1, ReadTimeout: time.Minute})
	s.gateway = clitest.Must(gateway.New(redlocktest.New(t).Locker, client, clitest.Must(s.usersOption()))) // no command needs data
	go func() { _ = s.gateway.Serve(listener) }()
	t.Cleanup(func() { _, _ = client.Close(), s.gateway.Close() })
	return s, text, client
}

func TestUsersFile_WithoutUsersRevokesAllAndKeepsTheLogin(t *testing.T) {
	for name, empty := range map[string]string{
		"empty": "", "blank lines": "\r\n \n", "comments": "# app HASH *\n#other", "a BOM": "\ufeff", "UTF-16": "\xff\xfe" + clitest.AsUTF16("# nobody\r\n"),
	} {
		t.Run(name, func(t *testing.T) {
			s, text, client := serveUsers(t)
			testkit.Must(t, client.Ping(t.Context()).Err())
			s.write(s.cmd.Users, empty)
			s.poll(usersSettle + 1)
			if err := client.Ping(t.Context()).Err(); !redis.HasErrorPrefix(err, "WRONGPASS") {
				t.Errorf("a revoked user: got %v, want WRONGPASS", err)
			}
			anonymous := redis.NewClient(&redis.Options{Addr: client.Options().Addr, ReadTimeout: time.Minute})
			defer anonymous.Close()
			if err := anonymous.Ping(t.Context()).Err(); !redis.HasErrorPrefix(err, "NOAUTH") {
				t.Errorf("without a login: got %v, want NOAUTH", err)
			}
			s.write(s.cmd.Users, strings.ReplaceAll(text, "\n", "\r")) // its first line, a comment, must not hide the others
			s.poll(usersSettle + 1)
			testkit.Must(t, client.Ping(t.Context()).Err())
		})
	}
}

func TestUsersFile_HalfWrittenRevokesNobody(t *testing.T) {
	s, text, client := serveUsers(t)
	id := clitest.Must(client.ClientID(t.Context()).Result())
	for size := range len(text) { // a writer pauses for almost three seconds after each byte
		s.write(s.cmd.Users, text[:size])
		s.poll(3)
	}
	s.write(s.cmd.Users, text)
	s.poll(1)
	for range 20 { // each poll catches another writer that has just truncated the file
		s.write(s.cmd.Users, "")
		s.poll(1)
	}
	if now, err := client.ClientID(t.Context()).Result(); now != id || err != nil || s.logged.Len() > 0 {
		t.Errorf("the client has the ID %d instead of %d, and the error %v; log:\n%s", now, id, err, &s.logged)
	}
	for range rewritePatience * usersSettle {
		s.write(s.cmd.Users, "")
		s.poll(1)
	}
	if err := client.Ping(t.Context()).Err(); !redis.HasErrorPrefix(err, "WRONGPASS") {
		t.Errorf("after the file was rewritten without users for a long time: got %v, want WRONGPASS", err)
	}
}

func readText(file string) string { return string(clitest.Must(os.ReadFile(file))) }

func TestTLSFiles_OnlyValidCertificateReplacesValidOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lapsed := clitest.NewAuthority(t)
		time.Sleep(2 * time.Hour)
		ca, start := clitest.NewAuthority(t), time.Now()
		cert, key := ca.Sign()
		s := newWatchedServer(t, Command{TLSCert: cert, TLSKey: key, TLSClientCA: clitest.WriteFile(t, "ca", readText(ca.File))})
		cfg := clitest.Must(s.tlsConfig())
		current := func() *tls.Config { return clitest.Must(cfg.GetConfigForClient(nil)) }
		served := func() string {
			return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: current().Certificates[0].Certificate[0]}))
		}
		install := func(from, until time.Duration, chain string) string {
			newCert, newKey := ca.SignFor(start.Add(from), start.Add(until))
			s.write(cert, readText(newCert)+chain)
			s.write(key, readText(newKey))
			s.poll(5)
			return readText(newCert)
		}
		first := served()
		if install(-time.Hour, -time.Minute, ""); served() != first || strings.Count(s.logged.String(), "expired at") != 1 {
			t.Errorf("an expired certificate was loaded, or not reported once:\n%s", &s.logged)
		}

		pool := current().ClientCAs
		s.write(s.cmd.TLSClientCA, readText(lapsed.File))
		if s.poll(5); !current().ClientCAs.Equal(pool) {
			t.Error("an expired authority has replaced a valid one")
		}
		s.write(s.cmd.TLSClientCA, readText(lapsed.File)+readText(clitest.NewAuthority(t).File))
		if s.poll(5); current().ClientCAs.Equal(pool) {
			t.Error("the refused certificate keeps a removed authority in effect")
		}

		if install(0, time.Hour, readText(lapsed.File)); served() != first {
			t.Error("a certificate with an expired intermediate certificate was loaded")
		}
		early := install(time.Minute, time.Hour, "")
		if served() != first {
			t.Error("a certificate was loaded before it is valid")
		}
		time.Sleep(time.Minute)
		if s.poll(1); served() != early {
			t.Error("a certificate was not loaded when it became valid")
		}
		time.Sleep(2 * time.Hour)
		if last := install(0, 2*time.Hour, ""); served() != last {
			t.Error("an expired certificate stays in effect although the files have changed")
		}
	})
}
