package main

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/quorumlock/quorumlock/examples/internal/ticktrial"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock/redlockgocron"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

func TestProveEachTickRunsOnce(t *testing.T) {
	ticktrial.Prove(t, time.Second, func(ctx context.Context, m *ticktrial.Machine) error {
		locker, err := m.Open(ctx)
		if err != nil {
			return err
		}
		defer locker.Close()
		scheduler, err := gocron.NewScheduler()
		if err != nil {
			return err
		}
		job := redlockgocron.Job{Name: "report", Schedule: "* * * * * *", Run: m.Work, MaxDelay: m.Wait, MaxSkew: m.Skew}
		lag := gocron.BeforeJobRuns(func(uuid.UUID, string) { time.Sleep(m.Lag) })
		if _, err = redlockgocron.NewJob(scheduler, locker, job, gocron.WithEventListeners(lag)); err == nil {
			scheduler.Start()
			<-ctx.Done()
		}
		return errors.Join(err, scheduler.Shutdown())
	})
}
