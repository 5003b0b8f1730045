// Httplock is an HTTP service that pays each invoice once, however many instances run and however often a client retries.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"math"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
)

func main() {
	locker, err := redlock.Open(context.Background(), strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	db := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")}) // stands in for your database
	defer db.Close()

	server := &http.Server{
		Addr:              cmp.Or(os.Getenv("LISTEN"), "localhost:8080"),
		Handler:           service{locker, db}.routes(),
		ReadHeaderTimeout: 5 * time.Second,
	}
	log.Fatal(server.ListenAndServe())
}

type service struct {
	locker *redlock.Locker
	db     *redis.Client
}

func (s service) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /invoices/{number}/pay", s.handlePay)
	return mux
}

func (s service) handlePay(w http.ResponseWriter, r *http.Request) {
	number, err := strconv.ParseUint(r.PathValue("number"), 10, 64)
	if err != nil {
		http.Error(w, "the invoice number must be an integer", http.StatusBadRequest)
		return
	}
	invoice := fmt.Sprint("invoice:", number)

	var result string
	ctx := context.WithoutCancel(r.Context()) // a client that disconnects must not interrupt a payment
	err = s.locker.Do(ctx, "lock:"+invoice, func(ctx context.Context, _ *redlock.Lease) (err error) {
		result, err = s.payOnce(ctx, invoice)
		return err
	}, redlock.WithMaxWait(2*time.Second), redlock.WithMaxHold(20*time.Second))

	held, isHeld := errors.AsType[*redlock.HeldError](err)
	switch {
	case err == nil:
		fmt.Fprintln(w, result)
	case isHeld:
		retryLater(w, "another request is paying this invoice", held.RetryAfter)
	case errors.Is(err, redlock.ErrNoQuorum), errors.Is(err, redlock.ErrLost):
		log.Printf("%s: %v", invoice, err)
		retryLater(w, "locking is unavailable", 5*time.Second)
	default:
		log.Printf("%s: %v", invoice, err)
		http.Error(w, "internal error", http.StatusInternalServerError)
	}
}

// payOnce is the critical section. It is idempotent: a second call finds the record of the first.
func (s service) payOnce(ctx context.Context, invoice string) (string, error) {
	paid, err := s.db.SIsMember(ctx, "paid", invoice).Result()
	if err != nil || paid {
		return "already paid", err
	}
	log.Printf("charging %s", invoice) // call the payment provider here, with ctx and the invoice as idempotency key
	return "paid", s.db.SAdd(ctx, "paid", invoice).Err()
}

func retryLater(w http.ResponseWriter, reason string, after time.Duration) {
	w.Header().Set("Retry-After", fmt.Sprint(max(1, math.Ceil(after.Seconds()))))
	http.Error(w, reason, http.StatusServiceUnavailable)
}
