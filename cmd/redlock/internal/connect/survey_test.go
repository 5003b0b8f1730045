package connect

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
)

const ms = time.Millisecond

// A fakeServer says how a node behaves in a roll call.
type fakeServer struct {
	dial, reply time.Duration
	// run is the run ID. It defaults to the node's address.
	run     string
	absence error
}

var (
	near   = fakeServer{reply: ms}
	frozen = fakeServer{reply: LoginTimeout, absence: errSilent}
	down   = fakeServer{absence: errors.New("refused")}
)

// fakeSurvey returns a Survey whose roll calls ask servers. It opens no network connections.
func fakeSurvey(t *testing.T, servers []fakeServer) *Survey {
	s := &Survey{maxTTL: redlock.DefaultMaxTTL}
	refuse := func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
	for i := range servers {
		s.endpoints = append(s.endpoints, &redisnode.Endpoint{Options: &redis.Options{Addr: fmt.Sprintf("127.0.0.1:%d", i+1), Dialer: refuse}})
	}
	s.ask = func(ctx context.Context, e *redisnode.Endpoint, progressed func()) (string, error) {
		server := servers[slices.Index(s.endpoints, e)]
		_ = clock.Sleep(ctx, server.dial)
		progressed()
		if err := errors.Join(clock.Sleep(ctx, server.reply), server.absence); err != nil {
			return "", err
		}
		if server.run == "" {
			return e.Options.Addr, nil
		}
		return server.run, nil
	}
	t.Cleanup(s.Close)
	return s
}

// presence returns a + for each node that the view can use, and a - for each absent node.
func presence(v View) (signs string) {
	for _, node := range v.Nodes {
		if _, absent := node.(AbsentNode); absent {
			signs += "-"
		} else {
			signs += "+"
		}
	}
	return signs
}

func TestSurvey_WaitsOnlyForNeededNodes(t *testing.T) {
	slow, far := fakeServer{reply: 600 * ms}, fakeServer{dial: 150 * ms, reply: 300 * ms}
	tests := map[string]struct {
		servers    []fakeServer
		conclusive bool
		views      []string
		took       time.Duration
	}{
		"all nodes reply":               {[]fakeServer{near, near, near}, false, []string{"+++"}, ms},
		"a single node is not asked":    {[]fakeServer{frozen}, false, []string{"+"}, 0},
		"a node is down":                {[]fakeServer{near, down, near}, false, []string{"+-+"}, ms},
		"a frozen node is not needed":   {[]fakeServer{near, frozen, near}, true, []string{"+-+"}, MinGrace},
		"two of five are not needed":    {[]fakeServer{frozen, near, frozen, near, near}, true, []string{"-+-++"}, MinGrace},
		"a frozen node is needed":       {[]fakeServer{near, frozen, near}, false, []string{"+-+", "+-+"}, LoginTimeout},
		"a slow node is needed":         {[]fakeServer{near, near, slow}, false, []string{"++-", "+++"}, slow.reply},
		"a distant node gets more time": {[]fakeServer{near, near, far}, true, []string{"+++"}, far.dial + far.reply},
		"all nodes are slow":            {[]fakeServer{{reply: 300 * ms}, {reply: 300 * ms}, slow}, true, []string{"+++"}, slow.reply},
		"a silent majority is used":     {[]fakeServer{near, frozen, frozen}, true, []string{"+++"}, LoginTimeout},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var views []string
				s, began := fakeSurvey(t, tc.servers), time.Now()
				testkit.Must(t, s.Read(t.Context(), func(v View) (bool, error) {
					views = append(views, presence(v))
					return tc.conclusive, nil
				}))
				s.Close()
				if took := time.Since(began); !slices.Equal(views, tc.views) || took != tc.took {
					t.Errorf("got the views %q after %v, want %q after %v", views, took, tc.views, tc.took)
				}
			})
		})
	}
}

func TestSurvey_NeverCountsSlowSecondAddressOfServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fakeSurvey(t, []fakeServer{{run: "a"}, near, {run: "a", reply: 600 * ms}})
		err := s.Read(t.Context(), func(v View) (bool, error) {
			if got := presence(v); got != "++-" {
				t.Errorf("got the view %s, want the third node to be absent", got)
			}
			return false, nil
		})
		if _, is := errors.AsType[*quorum.SameServerError](err); !is {
			t.Errorf("Read() = %v, want a SameServerError", err)
		}
	})
}

func TestSurvey_FollowsNodeThatFreezesAndRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := []fakeServer{near, near, near}
		s := fakeSurvey(t, servers)
		for _, step := range []struct {
			third fakeServer
			want  string
		}{{near, "+++"}, {frozen, "++-"}, {near, "+++"}} {
			servers[2] = step.third
			testkit.Must(t, s.Read(t.Context(), func(v View) (bool, error) {
				if got := presence(v); got != step.want {
					t.Errorf("got the view %s, want %s", got, step.want)
				}
				return true, nil
			}))
			time.Sleep(2 * rollCallLifetime)
		}
	})
}
