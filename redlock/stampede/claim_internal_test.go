package stampede

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
)

// A claim is the key on the data server that names the current loader. Each case sets the stored value, claim and cached
// failure, and checks the reply of claim.lua to a caller with the fencing token 5.
func TestClaimScript_GrantsLoadUnlessNewerValueCachedErrorOrOtherLoaderExists(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
	t.Cleanup(func() { client.Close() })
	d, n := newData(client, clock.Process(), DefaultPrefix, nil), namesOf(DefaultPrefix, "k")
	value := format.Frame{Mark: 4, Fresh: time.Minute, Hard: time.Minute}.Encode()
	tests := map[string]struct {
		value  []byte
		claim  string
		failed string
		seen   string
		noTTL  bool // the existing claim has no TTL
		want   int64
	}{
		"nothing is stored":                            {want: claimGranted},
		"a value that was stored meanwhile":            {value: value, want: claimHasValue},
		"the value that the caller has seen":           {value: value, seen: format.MarkOf(value), want: claimGranted},
		"a newer value than the caller has seen":       {value: value, seen: "12345678", want: claimHasValue},
		"the value that the caller has seen is gone":   {seen: "12345678", want: claimGranted},
		"a value, and the caller refreshes":            {value: value, seen: "*", want: claimGranted},
		"a recent failure":                             {failed: "boom", want: claimLoadFailed},
		"a recent failure, and the caller refreshes":   {failed: "boom", seen: "*", want: claimGranted},
		"a claim with a lower token":                   {claim: "4-ab-60000", want: claimHeld},
		"a claim with a greater token":                 {claim: "6-ab-60000", want: claimHeld},
		"a claim without a lease":                      {claim: "0-ab-60000", want: claimHeld},
		"a claim of an older version":                  {claim: "4-x", want: claimHeld},
		"a claim without a TTL":                        {claim: "99-x", noTTL: true, want: claimGranted},
		"the caller's claim, as after a lost reply":    {claim: "5-mine", want: claimGranted},
		"a claim that has yielded":                     {claim: claimID(6, 0), want: claimGranted},
		"a claim, and the clock was set back":          {claim: "6-ab-5000", want: claimGranted},
		"a recent failure, and the clock was set back": {failed: format.Failure{Reason: "boom", HoldOff: time.Second}.String(), want: claimGranted},
		"a recent failure with a TTL of its own":       {failed: format.Failure{Reason: "boom", HoldOff: time.Minute}.String(), want: claimLoadFailed},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			client.FlushDB(t.Context())
			for key, text := range map[string]string{n.value: string(tc.value), n.claim: tc.claim, n.failed: tc.failed} {
				if text != "" {
					client.Set(t.Context(), key, text, time.Minute)
				}
			}
			if tc.noTTL {
				client.Persist(t.Context(), n.claim)
			}
			got, err := d.claim(t.Context(), n, "5-mine", 5, tc.seen, time.Second)
			if err != nil || got.code != tc.want {
				t.Fatalf("claim = %+v, %v; want code %d", got, err, tc.want)
			}
			mine := client.Get(t.Context(), n.claim).Val() == "5-mine"
			if mine != (tc.want == claimGranted) {
				t.Errorf("the caller holds the claim = %v after code %d, want true only if it was granted", mine, got.code)
			}
		})
	}
}

func TestParseClaim_RejectsMalformedReplies(t *testing.T) {
	for name, raw := range map[string][]any{
		"nothing":         {},
		"no code":         {"1"},
		"an unknown code": {int64(7)},
		"half a value":    {int64(claimHasValue), "v"},
		"no text":         {int64(claimLoadFailed)},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := parseClaim(raw); err == nil {
				t.Errorf("parseClaim(%v) succeeded", raw)
			}
		})
	}
}
