package main

import (
	"bufio"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

// asProgram makes the test binary behave as the program.
const asProgram = "WEBSERVICE_TEST_AS_PROGRAM"

// TestMain fails the tests if they leave a goroutine or a process behind.
func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
		return
	}
	os.Exit(quorumtest.LeakFree(m))
}

// A site is a set of lock servers and a database, which all copies of the service share.
type site struct {
	t       *testing.T
	servers []*redisserver.Server
	nodes   []string
	db      string
}

func newSite(t *testing.T) *site {
	s := &site{t: t, servers: quorumtest.LockNodes(t, 3), db: filepath.Join(t.TempDir(), "invoices.db")}
	for _, server := range s.servers {
		s.nodes = append(s.nodes, server.Addr())
	}
	return s
}

// An instance is a running process of the service.
type instance struct {
	t       *testing.T
	process *exec.Cmd
	url     string
}

// start starts a copy of the service, which is killed at the end of the test if it still runs.
func (s *site) start(args ...string) *instance {
	s.t.Helper()
	binary, err := os.Executable()
	testkit.Must(s.t, err)
	c := &instance{t: s.t, process: exec.Command(binary, append([]string{"-listen=127.0.0.1:0", "-db=" + s.db}, args...)...)}
	c.process.Env = append(os.Environ(), asProgram+"=1", "GORACE=atexit_sleep_ms=0", "REDLOCK_NODES="+strings.Join(s.nodes, ","))
	output, err := c.process.StderrPipe()
	testkit.Must(s.t, err)
	if err := c.process.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _, _ = c.process.Process.Kill(), c.process.Wait() })
	lines := bufio.NewScanner(output)
	for lines.Scan() {
		if _, address, is := strings.Cut(lines.Text(), "listening on "); is {
			c.url = "http://" + address
			go io.Copy(io.Discard, output) //nolint:errcheck // it ends with the process
			return c
		}
	}
	s.t.Fatal("the service exited before it listened")
	return nil
}

// call sends an HTTP request, and returns the response's status, header and body.
func (c *instance) call(method, path string) (status int, header http.Header, text string) {
	c.t.Helper()
	request, err := http.NewRequestWithContext(c.t.Context(), method, c.url+path, http.NoBody)
	testkit.Must(c.t, err)
	request.Close = true // an idle connection would leak a goroutine
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		c.t.Errorf("%s %s: %v", method, path, err)
		return 0, nil, ""
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Errorf("%s %s: %v", method, path, err)
	}
	return response.StatusCode, response.Header, string(body)
}

func (c *instance) wants(method, path string, status int) {
	c.t.Helper()
	if got, _, text := c.call(method, path); got != status {
		c.t.Errorf("%s %s: status %d, want %d: %s", method, path, got, status, text)
	}
}

// locker returns a Locker that competes with the service for its locks.
func (s *site) locker() *redlock.Locker {
	s.t.Helper()
	locker, err := redlock.Open(s.t.Context(), s.nodes)
	testkit.Must(s.t, err)
	s.t.Cleanup(func() { _ = locker.Close() })
	return locker
}

// payment returns the payment that the database has recorded for an invoice.
func (s *site) payment(number int) (payment string) {
	s.t.Helper()
	invoices, err := openInvoices(s.t.Context(), s.db, 0)
	testkit.Must(s.t, err)
	defer invoices.Close()
	row := invoices.db.QueryRowContext(s.t.Context(), "SELECT payment FROM invoices WHERE number = ?", number)
	if err := row.Scan(&payment); err != nil {
		s.t.Error(err)
	}
	return payment
}

func TestCharge_PaysInvoiceOnceAcrossInstances(t *testing.T) {
	s := newSite(t)
	copies := []*instance{s.start(), s.start()}
	for _, c := range copies {
		c.wants("GET", "/readyz", http.StatusOK)
	}
	copies[0].wants("POST", "/invoices/42/charge", http.StatusOK)
	first := s.payment(42)
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() { copies[i%2].wants("POST", "/invoices/42/charge", http.StatusOK) })
	}
	all.Wait()
	if again := s.payment(42); first == "" || again != first {
		t.Errorf("the payment was %q and then %q, want one payment that does not change", first, again)
	}
	copies[0].wants("POST", "/invoices/4711/charge", http.StatusNotFound)
	copies[0].wants("POST", "/invoices/x/charge", http.StatusBadRequest)
}

func TestCharge_Returns503WithRetryAfterIfLockIsUnavailable(t *testing.T) {
	s := newSite(t)
	c := s.start()
	lease, err := s.locker().TryAcquire(t.Context(), "invoice:42")
	testkit.Must(t, err)
	comeBack := func(why string) {
		t.Helper()
		status, header, text := c.call("POST", "/invoices/42/charge")
		after, err := strconv.Atoi(header.Get("Retry-After"))
		if status != http.StatusServiceUnavailable || err != nil || after < 1 || after > 10 || !strings.Contains(text, why) {
			t.Errorf("status %d, Retry-After %q, %q; want %q, and 1 to 10 seconds", status, header.Get("Retry-After"), text, why)
		}
	}
	comeBack("somebody else is charging it")
	if err := lease.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, server := range s.servers[:2] {
		if err := server.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	comeBack("no locks at the moment")
	c.wants("GET", "/readyz", http.StatusServiceUnavailable)
	if _, _, text := c.call("GET", "/metrics"); !strings.Contains(text, "# TYPE redlock_nodes_down gauge\nredlock_nodes_down 2\n") {
		t.Errorf("the metrics do not show the two servers that are down:\n%s", text)
	}
}

// On SIGTERM, the service finishes the payment in progress and releases its lock, instead of letting the lock expire.
func TestShutdown_FinishesPaymentInProgress(t *testing.T) {
	s := newSite(t)
	c := s.start("-provider=4s", "-drain=2s")
	charged := make(chan struct{})
	go func() {
		defer close(charged)
		c.wants("POST", "/invoices/42/charge", http.StatusOK)
	}()
	other := s.locker()
	for range time.Tick(10 * time.Millisecond) { // until the payment is under way
		lease, err := other.TryAcquire(t.Context(), "invoice:42")
		if errors.Is(err, redlock.ErrHeld) {
			break
		}
		if err == nil {
			err = lease.Release(t.Context())
		}
		testkit.Must(t, err)
	}
	if err := c.process.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	for status := 0; status != http.StatusServiceUnavailable; { // during shutdown, /readyz returns 503 while other requests are still served
		status, _, _ = c.call("GET", "/readyz")
		if status == 0 {
			break
		}
	}
	<-charged
	if err := c.process.Wait(); err != nil {
		t.Errorf("the service exited with %v, want success", err)
	}
	if _, err := other.TryAcquire(t.Context(), "invoice:42"); err != nil {
		t.Errorf("the lock is not free: %v", err)
	}
	if s.payment(42) == "" {
		t.Error("the invoice is not paid")
	}
}

// An instance is paused until its lease has expired, and a newer holder charges the invoice meanwhile. When the paused
// instance then tries to charge the invoice, the database must reject its older fencing token.
func TestCharge_RejectsStaleToken(t *testing.T) {
	invoices, err := openInvoices(t.Context(), filepath.Join(t.TempDir(), "invoices.db"), 0)
	testkit.Must(t, err)
	defer invoices.Close()
	for i, tc := range []struct {
		token uint64
		want  error
	}{{34, nil}, {33, fence.ErrStale}, {34, nil}} {
		if err := invoices.charge(t.Context(), 42, tc.token); !errors.Is(err, tc.want) {
			t.Errorf("charge %d with token %d: %v, want %v", i+1, tc.token, err, tc.want)
		}
	}
}
